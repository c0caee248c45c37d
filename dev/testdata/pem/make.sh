#!/bin/sh
# Makes the files in this folder: an authority by OpenSSL, its key in forms that Quark does not take, and certificates with
# keys that it cannot use. Nobody trusts any of them.
cd "$(dirname "$0")" && rm -f ./*.pem ./*.key ./*.p*
days="-days 36500"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout authority.key -out authority.pem $days \
    -subj "/DC=org/DC=example/O=Ours/OU=one/OU=two/CN=Our authority"
openssl pkey -in authority.key -aes256 -passout pass:secret -out encrypted.key
openssl ec -in authority.key -aes256 -passout pass:secret -out encrypted-ec.key
openssl ec -in authority.key -out ec.key
cp authority.key openssh.key && chmod 600 openssh.key && ssh-keygen -q -p -N "" -f openssh.key
openssl x509 -in authority.pem -trustout -addtrust clientAuth -out trusted.pem
openssl crl2pkcs7 -nocrl -certfile authority.pem -out container.p7b
openssl pkcs12 -export -in authority.pem -inkey authority.key -passout pass: -out container.p12
unusable() {
    openssl req -x509 "$@" -nodes -keyout /dev/null $days -subj /CN=a -addext basicConstraints=CA:FALSE \
        -addext subjectAltName=URI:quark://quark/silo/a
}
unusable -newkey ec -pkeyopt ec_paramgen_curve:P-521 -out p521.pem
unusable -newkey rsa:1024 -out rsa1024.pem
chmod 644 ./*.*; chmod 755 make.sh
