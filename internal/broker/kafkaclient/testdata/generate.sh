#!/bin/sh
# Recreates the keys and keystores in this directory with openssl and keytool. They are only for tests.
set -eu
cd "$(dirname "$0")"
rm -f ./*.pem ./*.jks ./*.p12
certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 36500 "$@"; }
certificate -subj /CN=ca -keyout ca-key.pem -out ca.pem
certificate -subj /CN=client -CA ca.pem -CAkey ca-key.pem -addext basicConstraints=CA:FALSE -keyout key.pem -out client.pem
openssl pkcs8 -topk8 -in key.pem -v2 aes-256-cbc -passout pass:key-hunter2 -out key-aes.pem
openssl pkcs8 -topk8 -in key.pem -v1 PBE-SHA1-3DES -passout pass:key-hunter2 -out key-3des.pem
openssl pkcs12 -export -in client.pem -inkey key.pem -certfile ca.pem -name client -passout pass:store-hunter2 -out openssl.p12
copy() { keytool -importkeystore -srckeystore openssl.p12 -srcstorepass store-hunter2 -srcalias client -deststorepass store-hunter2 "$@"; }
trust() { keytool -importcert -noprompt -alias CARoot -file ca.pem -storepass store-hunter2 "$@"; }
copy -destkeystore keystore.p12 -deststoretype PKCS12
copy -destkeystore keystore.jks -deststoretype JKS -destkeypass key-hunter2
trust -keystore keystore.p12
trust -keystore truststore.p12 -storetype PKCS12
trust -keystore truststore.jks -storetype JKS
