#!/bin/sh
# Recreates the truststores in this directory with openssl and keytool. They are only for tests.
set -eu
cd "$(dirname "$0")"
rm -f ./*.pem ./*.der ./*.jks ./*.jceks ./*.p12
# certificate NAME CURVE FLAGS...
certificate() {
  name=$1 curve=$2
  shift 2
  openssl req -x509 -newkey ec -pkeyopt "ec_paramgen_curve:$curve" -noenc -days 36500 -subj "/CN=$name" -keyout "$name.key" -out "$name.pem" "$@"
}
certificate plain P-256
certificate negative P-256 -set_serial -5
certificate brainpool brainpoolP256r1 # Go does not implement this curve
for ca in plain negative brainpool; do
  certificate "server-$ca" P-256 -CA "$ca.pem" -CAkey "$ca.key" -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
  cat "server-$ca.key" >>"server-$ca.pem"
  keytool -importcert -noprompt -alias "$ca" -file "$ca.pem" -keystore all.jks -storetype JKS -storepass changeit
done
# copy FILE TYPE FLAGS...
copy() {
  file=$1 type=$2
  shift 2
  keytool -importkeystore -srckeystore all.jks -srcstorepass changeit -destkeystore "$file" -deststoretype "$type" -deststorepass changeit "$@"
}
copy all.jceks JCEKS
copy all.p12 PKCS12
copy unencrypted.p12 PKCS12 -J-Dkeystore.pkcs12.certProtectionAlgorithm=NONE -J-Dkeystore.pkcs12.macAlgorithm=NONE
copy legacy.p12 PKCS12 -J-Dkeystore.pkcs12.legacy -srcalias negative
copy legacy-keys.p12 PKCS12 -J-Dkeystore.pkcs12.legacy
cp all.p12 keys.p12
cp all.jceks keys.jceks
for alias in one two; do
  keytool -genkeypair -keyalg EC -alias "$alias" -dname "CN=$alias" -keystore keys.p12 -storepass changeit
  keytool -genkeypair -keyalg EC -alias "$alias" -dname "CN=$alias" -keystore legacy-keys.p12 -storepass changeit -J-Dkeystore.pkcs12.legacy
  keytool -genkeypair -keyalg EC -alias "$alias" -dname "CN=$alias" -keystore keys.jceks -storepass changeit -keypass changeit
  keytool -genseckey -keyalg AES -keysize 128 -alias "secret-$alias" -keystore keys.jceks -storepass changeit -keypass changeit
done
openssl x509 -in plain.pem -outform DER -out plain.der
openssl x509 -in plain.pem -addtrust serverAuth -out trusted.pem
openssl x509 -in negative.pem -addreject serverAuth >>trusted.pem
rm ./*.key
