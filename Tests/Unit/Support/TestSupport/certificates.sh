#!/usr/bin/env bash
# Makes certificates of all kinds for tests, each NAME.pem with NAME.key. Nothing of it is kept: they are made anew each time.
#
# usage: certificates.sh FOLDER
#
#   ca, other-ca              two authorities
#   server, second-server     for localhost, by the first
#   member, second-member     for localhost and as clients, too, by the first
#   elsewhere                 the same for 192.0.2.1
#   server-chain              by an intermediate of it, which the file has, too
#   strange-server            for example.org
#   alice, revoked, expired, early, no-name, middle-client    clients, by the first; middle-client by its intermediate
#   stranger                  a client by the other
#   empty.crl, revoked.crl, middle.crl    lists that name nobody, `revoked`, and besides the intermediate
set -euo pipefail
cd "$1"
exec 2>openssl.log
trap 'cat openssl.log >&1' ERR

key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key"; }

# Name of the authority.
authority() {
  key "$1"
  openssl req -x509 -new -key "$1.key" -subj "/O=test/CN=$1" -days 3650 -out "$1.pem"
  prepare "$1"
}

# What `openssl ca` keeps for an authority.
prepare() {
  mkdir "$1.files"
  touch "$1.files/index"
  openssl rand -hex 8 >"$1.files/serial"
  cat >"$1.cnf" <<CONFIG
[ca]
default_ca = one
[one]
database = $1.files/index
serial = $1.files/serial
new_certs_dir = $1.files
certificate = $1.pem
private_key = $1.key
default_md = sha256
default_crl_days = 30
policy = any
unique_subject = no
[any]
organizationName = optional
commonName = optional
CONFIG
}

# Name, authority, subject, extensions, first and last day.
certificate() {
  key "$1"
  openssl req -new -key "$1.key" -subj "$3" -out "$1.csr"
  printf '%b' "$4" >"$1.ext"
  openssl ca -batch -notext -config "$2.cnf" -in "$1.csr" -out "$1.pem" -extfile "$1.ext" \
    -startdate "${5:-20200101000000Z}" -enddate "${6:-20491231235959Z}"
}

here='subjectAltName=DNS:localhost,IP:127.0.0.1,IP:::1\nextendedKeyUsage=serverAuth\n'
client='extendedKeyUsage=clientAuth\n'

authority ca
authority other-ca
# etcd's gateway is a client of its own server with this one.
certificate server ca /O=test/CN=server "${here/serverAuth/serverAuth,clientAuth}"
certificate second-server ca /O=test/CN=second "$here"
certificate member ca /O=test/CN=member "${here/serverAuth/serverAuth,clientAuth}"
certificate second-member ca /O=test/CN=second "${here/serverAuth/serverAuth,clientAuth}"
certificate elsewhere ca /O=test/CN=elsewhere 'subjectAltName=IP:192.0.2.1\nextendedKeyUsage=serverAuth,clientAuth\n'
certificate strange-server ca /O=test/CN=strange 'subjectAltName=DNS:example.org\n'
certificate alice ca /O=test/CN=alice "${client}subjectAltName=DNS:alice.example.org\n"
certificate revoked ca /O=test/CN=revoked "$client"
certificate expired ca /O=test/CN=expired "$client" 20200101000000Z 20200201000000Z
certificate early ca /O=test/CN=early "$client" 20480101000000Z
certificate no-name ca /O=test "$client"
certificate stranger other-ca /O=test/CN=stranger "$client"
certificate middle ca /O=test/CN=middle 'basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign\n'
prepare middle
certificate server-chain middle /O=test/CN=chain "$here"
certificate middle-client middle /O=test/CN=below "$client"
cat middle.pem >>server-chain.pem
cat middle.pem >>middle-client.pem

openssl ca -batch -config ca.cnf -gencrl -out empty.crl
openssl ca -batch -config ca.cnf -revoke revoked.pem
openssl ca -batch -config ca.cnf -gencrl -out revoked.crl
openssl ca -batch -config ca.cnf -revoke middle.pem
openssl ca -batch -config ca.cnf -gencrl -out middle.crl
