#!/bin/bash
# Makes the unusual certificates and key stores of the tests, with OpenSSL 3.0 and keytool 17. Run it in this directory.
# chains.pem holds named certificates without keys. The password of every store and key is "secret", unless another is given below.
set -eu
out=$PWD work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
exec 2>log
: >"$out/chains.pem"
ec="ec -pkeyopt ec_paramgen_curve:P-256" ca=basicConstraints=critical,CA:TRUE

# NAME ISSUER SUBJECT [EXTENSION...]. Without extensions the certificate has version 1. KEY and HASH choose algorithms.
cert() {
    local name=$1 by=(-CA "$2.crt" -CAkey "$2.key") subject=$3 extensions=()
    [ "$2" != self ] || by=(-signkey "$name.key")
    shift 3
    printf '%s\n' "$@" '[acme]' O=Acme >ext
    [ $# = 0 ] || extensions=(-extfile ext)
    [ -e "$name.key" ] || openssl req -newkey ${KEY:-$ec} -nodes -subj /CN=x -keyout "$name.key" -out /dev/null
    openssl req -new -key "$name.key" -subj "$subject" | openssl x509 -req "${by[@]}" ${HASH:-} -days 36500 "${extensions[@]}" -out "$name.crt"
    { echo "name: $name"; cat "$name.crt"; } >>"$out/chains.pem"
}
plain=basicConstraints=CA:FALSE host=subjectAltName=DNS:localhost

cert root self /CN=Root $ca
cert leaf root /CN=leaf $plain $host
cert by-leaf leaf /CN=admin $plain
cert pinned self /CN=pinned subjectKeyIdentifier=hash keyUsage=keyEncipherment
cert by-pinned pinned /CN=admin $plain
cert v1-leaf root /CN=v1-leaf
cert by-v1-leaf v1-leaf /CN=admin $plain
cert v1-root self /CN=v1-root
cert by-v1-root v1-root /CN=a $plain
cert no-cert-sign root /CN=no-cert-sign $ca keyUsage=digitalSignature
cert by-no-cert-sign no-cert-sign /CN=a $plain
cert false-root self /CN=Root $ca
cert by-false-root false-root /CN=a $plain
cp root.key upper-root.key
cert upper-root self /CN=ROOT $ca

cert ca-leaf root /CN=a $ca
cert encrypt-only root /CN=a keyUsage=critical,keyEncipherment
cert server-only root /CN=a extendedKeyUsage=serverAuth
cert client-only root /CN=a extendedKeyUsage=critical,clientAuth
cert any-usage root /CN=a extendedKeyUsage=anyExtendedKeyUsage
cert netscape-server root /CN=a nsCertType=server
cert unknown-critical root /CN=a 1.2.3.4=critical,ASN1:NULL
cert server-ca root /CN=server-ca $ca,pathlen:0 extendedKeyUsage=serverAuth
cert by-server-ca server-ca /CN=a $plain
cert too-deep server-ca /CN=too-deep $ca
cert by-too-deep too-deep /CN=a $plain

cert critical-policy root /CN=a certificatePolicies=critical,1.2.3.1
cert policy-ca root /CN=policy-ca $ca certificatePolicies=critical,1.2.3.1,1.2.3.2 policyMappings=critical,1.2.3.2:1.2.3.3 \
    policyConstraints=critical,requireExplicitPolicy:0 inhibitAnyPolicy=critical,0
for policy in 1 2 3; do cert policy-$policy policy-ca /CN=a certificatePolicies=1.2.3.$policy; done
cert policy-any policy-ca /CN=a certificatePolicies=2.5.29.32.0
cert policy-none policy-ca /CN=a $plain

names="nameConstraints=critical,permitted;dirName:acme,permitted;DNS:acme.com,permitted;email:acme.com,permitted;URI:acme.com"
names="$names,permitted;IP:10.0.0.0/255.0.0.0,excluded;DNS:secret.acme.com"
cert names-ca root /CN=names-ca $ca "$names"
cert names-good names-ca /O=ACME/CN=a subjectAltName=DNS:a.acme.com,email:a@acme.com,URI:spiffe://acme.com/a,IP:10.1.1.1
cert names-subject names-ca /O=Other/CN=a subjectAltName=DNS:a.acme.com
for other in dns=DNS:a.org excluded=DNS:a.secret.acme.com email=email:a@a.org uri=URI:spiffe://a.org/a ip=IP:11.1.1.1; do
    cert "names-${other%=*}" names-ca /O=Acme/CN=a.acme.com "subjectAltName=${other#*=}"
done
cert names-common names-ca /O=Acme/CN=a.org $plain

cert common-beside-ip root /CN=localhost subjectAltName=IP:127.0.0.1
cert common-beside-dns root /CN=localhost subjectAltName=DNS:other
cert common-wildcard root '/CN=*.acme.com' $plain
cert common-address root /CN=127.0.0.1 $plain

KEY=rsa:2048 cert rsa-ca root /CN=rsa-ca $ca
HASH=-sha1 cert sha1 rsa-ca /CN=a $plain
HASH="-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest" cert pss rsa-ca /CN=a $plain
pss="-sigopt rsa_padding_mode:pss"
HASH="$pss -sigopt rsa_pss_saltlen:max" cert pss-long-salt rsa-ca /CN=a $plain
HASH="-sha384 $pss -sigopt rsa_pss_saltlen:20" cert pss-short-salt rsa-ca /CN=pss-short-salt $ca
cert by-pss pss-short-salt /CN=a $plain
HASH="-sha1 $pss" cert pss-sha1 rsa-ca /CN=a $plain
HASH="$pss -sigopt rsa_mgf1_md:sha512" cert pss-two-hashes rsa-ca /CN=a $plain
cert spiffe rsa-ca / subjectAltName=critical,URI:spiffe://acme.com/a
cert nameless rsa-ca / $plain
KEY=rsa:1024 cert rsa-1024 root /CN=rsa-1024 $ca
cert by-rsa-1024 rsa-1024 /CN=a $plain
HASH=-sha1 cert sha1-root self /CN=sha1-root $ca
cert by-sha1-root sha1-root /CN=a $plain
KEY=ed25519 cert ed25519 root /CN=a $plain
KEY="ec -pkeyopt ec_paramgen_curve:P-521" cert p521 root /CN=a $plain
KEY=rsa:2048 cert rsa-leaf root /CN=rsa-leaf $plain $host

# Keys in PEM, without their certificates.
legacy="-provider legacy -provider default"
for name in leaf rsa-leaf rsa-ca rsa-1024 server-only by-leaf ed25519 p521 spiffe; do echo "name: $name"; cat $name.key; done >"$out/keys.pem"
encrypt() { echo "name: $1"; shift; openssl pkcs8 $legacy -topk8 -in leaf.key -passout pass:secret "$@"; }
{
    for way in MD5-DES MD5-RC2-64 SHA1-DES SHA1-RC2-64 SHA1-2DES SHA1-3DES SHA1-RC2-128 SHA1-RC2-40 SHA1-RC4-128; do encrypt $way -v1 PBE-$way; done
    for hash in SHA1 SHA224 SHA512-256; do encrypt $hash -v2 aes-128-cbc -v2prf hmacWith$hash; done
    encrypt des3 -v2 des3
} >>"$out/keys.pem"

# Stores.
p12() { openssl pkcs12 $legacy -export -inkey "$1.key" -in "$1.crt" -certfile root.crt -name "$1" -passout pass:secret -out "$2" "${@:3}"; }
p12 leaf "$out/empty-password.p12" -passout pass:
p12 leaf "$out/empty-password-legacy.p12" -passout pass: -legacy
p12 leaf "$out/plain-certificates.p12" -certpbe NONE -keypbe PBE-MD5-DES -macalg sha224
import() {
    p12 "$1" from.p12
    keytool -J-XX:TieredStopAtLevel=1 -importkeystore -srckeystore from.p12 -srcstorepass secret -srcalias "$1" \
        -destkeystore "$out/$2" -deststoretype "$3" -deststorepass secret "${@:4}"
}
rm -f "$out"/aliases.* "$out/store.jceks"
import leaf store.jceks JCEKS
import rsa-1024 aliases.p12 PKCS12
import rsa-leaf aliases.p12 PKCS12
import leaf aliases.p12 PKCS12
import server-only aliases.jks JKS -destkeypass another
import leaf aliases.jks JKS
