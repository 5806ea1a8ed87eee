# A cluster of three nodes for Kubernetes 1.32 or later. Set the image and the size of the volumes, and
# create the secret first. docs/how-to/kubernetes.md has the steps.

# Gives each pod its own name. The nodes need these names to become ready, so unready pods have them too.
apiVersion: v1
kind: Service
metadata:
  name: oncelog-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: oncelog
  ports:
    - name: kafka
      port: 9092
    - name: nodes
      port: 9191
    - name: admin
      port: 9644
---
# The bootstrap server for clients.
apiVersion: v1
kind: Service
metadata:
  name: oncelog
spec:
  selector:
    app.kubernetes.io/name: oncelog
  ports:
    - name: kafka
      port: 9092
---
# With this budget, "kubectl drain" evicts a pod only while the other two are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: oncelog
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: oncelog
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: oncelog
spec:
  serviceName: oncelog-nodes
  replicas: 3
  # No node is ready alone. With the default policy, Kubernetes waits for the first pod to be ready
  # before it creates the second, and the cluster never forms.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: oncelog
  template:
    metadata:
      labels:
        app.kubernetes.io/name: oncelog
    spec:
      automountServiceAccountToken: false
      # The variables for services would begin with ONCELOG_ or KAFKA_, like the broker's settings.
      enableServiceLinks: false
      # The preStop hook can delay a stop, but cannot cancel it. After this time, Kubernetes stops the pod anyway.
      terminationGracePeriodSeconds: 600
      # No machine runs two pods, so the loss of one machine leaves a majority.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: oncelog
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: oncelog
          image: registry.example/oncelog:VERSION
          # The image's entry point is "oncelog serve", with port 9092 for clients and 9644 for the probes.
          args:
            - --data=/data/oncelog
            - --node=$(POD_INDEX)
            - --cluster=0=oncelog-0.oncelog-nodes:9191
            - --cluster=1=oncelog-1.oncelog-nodes:9191
            - --cluster=2=oncelog-2.oncelog-nodes:9191
            - --cluster-key=/etc/oncelog/cluster.pem
            - --advertise=$(POD_NAME).oncelog-nodes.$(POD_NAMESPACE).svc:9092
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            # A new pod's own name may not resolve yet, so the node does not listen on that name.
            - name: KAFKA_ONCELOG_CLUSTER_LISTEN
              value: ":9191"
          ports:
            - name: kafka
              containerPort: 9092
            - name: nodes
              containerPort: 9191
            - name: admin
              containerPort: 9644
          # /live does not depend on other nodes, so a node that waits or copies the store is not restarted.
          startupProbe:
            httpGet:
              path: /live
              port: admin
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet:
              path: /live
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A rolling update and the disruption budget wait until the node is in sync.
          readinessProbe:
            httpGet:
              path: /ready
              port: admin
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          # A rolling update ignores the disruption budget, and can delete a pod while another one is down.
          # The hook keeps the node running while the majority depends on it.
          lifecycle:
            preStop:
              httpGet:
                path: /ok-to-stop
                port: admin
          resources:
            requests:
              cpu: "1"
              memory: 2Gi
            # The broker sizes its buffers from this limit, which includes the page cache.
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop:
                - ALL
          volumeMounts:
            - name: data
              mountPath: /data
            - name: cluster-key
              mountPath: /etc/oncelog
              readOnly: true
      volumes:
        - name: cluster-key
          secret:
            secretName: oncelog-cluster-key
            # This is 0440 in octal.
            defaultMode: 288
            items:
              - key: cluster.pem
                path: cluster.pem
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes:
          - ReadWriteOnce
        resources:
          requests:
            storage: 100Gi
