# A pod that checks one volume of a stopped cluster. Set the image and the claim. Like the manifest, it has not been
# run on a real Kubernetes cluster. docs/how-to/kubernetes.md has the steps.
#
# For the volume of a single broker, other arguments do other work:
#
#   [repair, /data/oncelog]                  shows what a repair would lose.
#   [repair, /data/oncelog, --apply]         repairs the volume.
#   [backup, /data/oncelog, /backups/today]  backs it up. Mount a second claim at /backups for that, and set
#                                            fsGroup: 65532 in the pod's securityContext.
apiVersion: v1
kind: Pod
metadata:
  name: oncelog-verify
spec:
  restartPolicy: Never
  containers:
    - name: oncelog
      image: registry.example/oncelog:VERSION
      args: [verify, /data/oncelog]
      volumeMounts:
        - name: data
          mountPath: /data
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: data-oncelog-1
