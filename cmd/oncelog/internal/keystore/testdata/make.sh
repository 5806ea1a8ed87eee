#!/bin/bash
# Makes the keys and stores of this directory, with openssl and Java's keytool. They protect nothing.
set -euo pipefail
cd "$(dirname "$0")"
rm -f ./*.pem ./*.p12 ./*.jks
keytool() { command keytool -J-XX:TieredStopAtLevel=1 -noprompt "$@"; }
new=(req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500)
openssl "${new[@]}" -subj /CN=authority -keyout ca.key -out ca.pem
openssl "${new[@]}" -subj /O=Example/OU=Services/CN=Billing -CA ca.pem -CAkey ca.key -keyout own.key -out own.crt \
	-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1

{ openssl pkcs8 -topk8 -in own.key -passout pass:key-secret; cat own.crt ca.pem; } >pkcs8.pem
{ openssl ec -in own.key -aes256 -passout pass:key-secret; cat own.crt ca.pem; } >traditional.pem
export=(pkcs12 -export -in own.crt -inkey own.key -certfile ca.pem -name own -passout pass:store-secret)
openssl "${export[@]}" -out openssl.p12
openssl "${export[@]}" -legacy -out legacy.p12
openssl pkcs12 -export -nokeys -in ca.pem -passout pass:store-secret -out openssl-trust.p12

# As Kafka's manual makes them, the key stores have the authority as an entry of its own too.
trust=(-importcert -alias authority -file ca.pem -storepass store-secret)
import=(-importkeystore -srckeystore openssl.p12 -srcstorepass store-secret -srcalias own -deststorepass store-secret)
keytool "${trust[@]}" -storetype PKCS12 -keystore trust.p12
keytool "${trust[@]}" -storetype JKS -keystore trust.jks
cp trust.p12 keytool.p12
cp trust.jks keytool.jks
keytool "${import[@]}" -deststoretype PKCS12 -destkeystore keytool.p12
keytool "${import[@]}" -deststoretype JKS -destkeystore keytool.jks -destkeypass key-secret
rm ca.key own.key own.crt

# Key stores that are trust stores too. The stranger is in no chain.
openssl "${new[@]}" -subj /CN=stranger -keyout stranger.key -out stranger.crt
openssl pkcs12 -export -in pkcs8.pem -passin pass:key-secret -certfile stranger.crt -passout pass:store-secret -out unmarked.p12
openssl pkcs12 -export -in pkcs8.pem -passin pass:key-secret -certfile stranger.crt -passout pass:store-secret -legacy -out legacy-unmarked.p12
openssl pkcs12 -in openssl.p12 -passin pass:store-secret -clcerts -nodes -out own.pem
openssl pkcs12 -export -in own.pem -passout pass:store-secret -out chainless.p12
keytool "${trust[@]}" -keystore chainless.p12
keytool -J-Dkeystore.pkcs12.legacy -importkeystore -srckeystore keytool.p12 -srcstorepass store-secret -deststorepass store-secret -destkeystore legacy-marked.p12
rm stranger.key stranger.crt own.pem
