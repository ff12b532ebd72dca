#!/bin/bash
# Makes the certificates and CRLs of the revocation tests, with OpenSSL 3.0. Run it in this directory.
set -eu
out=$PWD/all.pem work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
exec 2>log
: >"$out"
ca=basicConstraints=critical,CA:TRUE plain=basicConstraints=CA:FALSE
keep() { { echo "name: $1"; cat "$2"; } >>"$out"; }

# NAME ISSUER SERIAL EXTENSION... The subject is NAME, or CN. KEY chooses the algorithm.
cert() {
    local name=$1 by=(-CA "$2.crt" -CAkey "$2.key") serial=$3
    [ "$2" != self ] || by=(-signkey "$name.key")
    printf '%s\n' "${@:4}" >ext
    openssl req -newkey ${KEY:-ec -pkeyopt ec_paramgen_curve:P-256} -nodes -subj "/CN=${CN:-$name}" -keyout "$name.key" |
        openssl x509 -req "${by[@]}" -set_serial "0x$serial" -days 36500 -extfile ext -out "$name.crt"
    keep "$name" "$name.crt"
}

# NAME ISSUER YEAR SERIAL... YEAR is that of thisUpdate. EXT has an extension, and OPTIONS more options. Without EXT, V1 gives version 1.
crl() {
    local serial
    for serial in "${@:4}"; do printf 'R\t21000101000000Z\t200101000000Z\t%s\tunknown\t/CN=%s\n' "$serial" "$serial"; done >index
    printf '%s\n' '[ca]' default_ca=own '[own]' database=index default_md=sha256 '[ext]' authorityKeyIdentifier=keyid "${EXT:-}" \
        '[part]' fullname=URI:http://ca.example/1 '[users]' onlyuser=TRUE '[reasons]' onlysomereasons=keyCompromise '[indirect]' indirectCRL=TRUE >conf
    openssl ca -gencrl -config conf -cert "$2.crt" -keyfile "$2.key" -crl_lastupdate "${3}0101000000Z" -crl_nextupdate 21000101000000Z \
        $([ -n "${V1:-}" ] || echo -crlexts ext) ${OPTIONS:-} -out list
    keep "$1" list
}

cert root self 01 $ca
CN=root cert twin self 01 $ca
cert alice root 0A $plain subjectAltName=DNS:localhost
cert bob root 8B $plain subjectAltName=DNS:localhost
cert by-twin twin 8B $plain
cert in-part root 0C $plain crlDistributionPoints=URI:http://ca.example/1
KEY=rsa:2048 cert middle root 0D $ca keyUsage=keyCertSign,cRLSign
cert carol middle 0A $plain
cert lower middle 0B $ca
cert erin lower 0A $plain
cert no-crl-sign root 0E $ca keyUsage=keyCertSign
cert dave no-crl-sign 0A $plain
keep alice-key alice.key
keep bob-key bob.key

crl none root 2020
crl no-bob root 2021 8B
crl no-alice root 2022 0A
crl no-middle root 2021 0D
V1=1 crl version-1 root 2021 8B
OPTIONS="-crl_nextupdate 20220101000000Z" crl expired root 2021 8B
crl of-twin twin 2023 0A
crl of-middle middle 2020
crl of-lower lower 2020
OPTIONS="-sigopt rsa_padding_mode:pss" crl no-carol middle 2021 0A
crl of-no-crl-sign no-crl-sign 2020
for scope in part users reasons indirect; do EXT="issuingDistributionPoint=critical,@$scope" crl $scope root 2020; done
EXT=2.5.29.27=critical,ASN1:INTEGER:1 crl delta root 2020
EXT=1.2.3.4=critical,ASN1:NULL crl critical root 2020
OPTIONS="-md sha1" crl sha1 root 2020
