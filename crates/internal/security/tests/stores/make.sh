#!/bin/sh
# Makes the key stores of the tests, with the tools that people use: one authority, a server and a client that it signed,
# in every format. Run it in this directory; all passwords are in here.
set -e
rm -f ./*.p12 ./*.jks ./*.pem
days=36500
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ca.key -out ca.pem -days $days -subj "/CN=Test authority" 2>/dev/null
sign() { openssl x509 -req -in "$1.csr" -CA ca.pem -CAkey ca.key -out "$1.pem" -days $days -extfile "$1.ext" 2>/dev/null; }

# A server whose key and store are Java's own.
keytool -genkeypair -keystore java.p12 -storepass store-secret -alias server -keyalg EC -groupname secp256r1 -dname "CN=server" -validity $days
keytool -certreq -keystore java.p12 -storepass store-secret -alias server -file java.csr
echo "subjectAltName=DNS:localhost,IP:127.0.0.1" > java.ext
sign java
keytool -importcert -noprompt -keystore java.p12 -storepass store-secret -alias ca -file ca.pem 2>/dev/null
keytool -importcert -noprompt -keystore java.p12 -storepass store-secret -alias server -file java.pem 2>/dev/null
keytool -importkeystore -srckeystore java.p12 -srcstorepass store-secret -srcalias server -destkeystore java.jks -deststoretype JKS -deststorepass jks-secret -destkeypass key-secret -srckeypass store-secret 2>/dev/null
keytool -importcert -noprompt -keystore trust.jks -storetype JKS -storepass trust-secret -alias ca -file ca.pem 2>/dev/null
keytool -importcert -noprompt -keystore trust.p12 -storepass trust-secret -alias ca -file ca.pem 2>/dev/null

# A client whose key is OpenSSL's, in PEM and in both encryptions of PKCS12.
openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -passout pass:key-secret -keyout client.key -out client.csr -subj "/C=DE/L=Bonn/O=Acme, Inc./OU=Dev/CN=Alice" 2>/dev/null
echo "extendedKeyUsage=clientAuth" > client.ext
sign client
cat client.key client.pem > client-encrypted.pem
openssl pkcs12 -export -inkey client.key -passin pass:key-secret -in client.pem -certfile ca.pem -out openssl.p12 -passout pass:store-secret
openssl pkcs12 -export -legacy -inkey client.key -passin pass:key-secret -in client.pem -certfile ca.pem -out legacy.p12 -passout pass:store-secret
openssl pkcs12 -export -nokeys -in ca.pem -out openssl-trust.p12 -passout pass:trust-secret

# One that signed itself.
openssl req -x509 -newkey rsa:2048 -nodes -keyout self.key -out self.crt -days $days -subj "/CN=localhost" 2>/dev/null
cat self.key self.crt > self-signed.pem
rm -f ./*.key ./*.csr ./*.ext ./*.crt java.pem client.pem ca.srl

# An issuer's keys, and a token of alice's that it has signed.
text() { openssl base64 -A | tr '+/' '-_' | tr -d =; }
openssl genrsa -out issuer.key 2048 2>/dev/null
modulus=$(openssl rsa -in issuer.key -noout -modulus | cut -d= -f2 | basenc --base16 -d | text)
printf '{"keys":[{"kty":"RSA","kid":"one","n":"%s","e":"AQAB"}]}\n' "$modulus" > issuer.jwks
claims=$(printf '{"alg":"RS256","kid":"one"}' | text).$(printf '{"sub":"alice","iat":1700000000,"exp":4900000000}' | text)
echo "$claims.$(printf %s "$claims" | openssl dgst -sha256 -sign issuer.key | text)" > alice.jwt
rm issuer.key

# A certificate of version 1, signed by way of a second authority. OpenSSL from 3.2 on makes none.
curve="-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
openssl req -x509 $curve -keyout top.key -out version-1-ca.pem -days $days -subj "/CN=Old authority" 2>/dev/null
openssl req -x509 $curve -keyout middle.key -out middle.crt -days $days -subj "/CN=Middle" -CA version-1-ca.pem -CAkey top.key 2>/dev/null
openssl req $curve -keyout old.key -subj "/CN=localhost" 2>/dev/null | openssl x509 -req -CA middle.crt -CAkey middle.key -out old.crt -days $days 2>/dev/null
openssl x509 -in old.crt -noout -text | grep -q "Version: 1"
cat old.key old.crt middle.crt > version-1.pem
rm ./*.key ./*.crt
