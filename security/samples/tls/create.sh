# Prints certificates.txt.
set -eu
cd "$(mktemp -d)"
trap 'rm -r "$PWD"' EXIT
printf '%s\n' [ca] default_ca=it [it] database=index.txt new_certs_dir=. rand_serial=yes \
    unique_subject=no default_md=sha256 policy=any [any] commonName=optional > ca.cnf
: > index.txt

EC="ec -pkeyopt ec_paramgen_curve:P-256"
CA="basicConstraints=critical,CA:TRUE"
HOST="subjectAltName=DNS:kafka.test"

# certificate NAME SUBJECT ISSUER|self EXTENSIONS [KEY [OPTIONS]]
certificate() {
    openssl req -new -newkey ${5:-$EC} -nodes -subj "$2" -keyout "$1.key" -out request.csr 2> log
    printf '%s\n' $4 > extensions.cnf
    issuer="-cert $3.crt -keyfile $3.key"
    [ "$3" != self ] || issuer="-selfsign -keyfile $1.key"
    openssl ca -batch -notext -preserveDN -config ca.cnf $issuer ${4:+-extfile extensions.cnf} \
        -startdate 20200101000000Z -enddate 21200101000000Z ${6:-} -in request.csr -out "$1.crt" 2> log
    echo "$1 $(grep -v ^- "$1.crt" | tr -d '\n') $(grep -v ^- "$1.key" | tr -d '\n')"
}
EXPIRED="-enddate 20210101000000Z"

certificate root /CN=root self "$CA"
certificate other-root /CN=other-root self "$CA"
certificate same-name-root /CN=root self "$CA"
certificate v1-root /CN=v1-root self ""
certificate expired-root /CN=expired-root self "$CA" "$EC" "$EXPIRED"
certificate rsa-root /CN=rsa-root self "$CA" rsa:2048
certificate small-root /CN=small-root self "$CA" rsa:1024
certificate unsigning-root /CN=unsigning-root self "$CA keyUsage=digitalSignature"

certificate middle /CN=middle root "$CA,pathlen:0"
certificate lower /CN=lower middle "$CA"
certificate expired-middle /CN=expired-middle root "$CA" "$EC" "$EXPIRED"
certificate unsigning-middle /CN=unsigning-middle root "$CA keyUsage=digitalSignature"
certificate constrained /CN=constrained root "$CA nameConstraints=critical,permitted;DNS:kafka.test"
certificate odd-middle /CN=odd-middle root "$CA 1.2.3.4=critical,ASN1:NULL"

certificate plain /CN=broker root "$HOST,IP:127.0.0.1,IP:::1"
certificate renewed "/CN=BROKER" root "$HOST,IP:127.0.0.1,IP:::1,DNS:more.test"
certificate fewer-names /CN=broker root "$HOST"
certificate other-subject /CN=other root "$HOST,IP:127.0.0.1,IP:::1"
certificate rsa /CN=broker rsa-root "$HOST" rsa:2048
certificate p384 /CN=broker root "$HOST" "ec -pkeyopt ec_paramgen_curve:P-384" "-md sha384"
certificate ed25519 /CN=broker root "$HOST" ed25519
certificate small /CN=broker root "$HOST" rsa:1024
certificate sha1 /CN=broker rsa-root "$HOST" "$EC" "-md sha1"
certificate md5 /CN=broker rsa-root "$HOST" "$EC" "-md md5"
certificate pss /CN=broker rsa-root "$HOST" "$EC" "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:32"
certificate expired /CN=broker root "$HOST" "$EC" "$EXPIRED"
certificate future /CN=broker root "$HOST" "$EC" "-startdate 21100101000000Z"

certificate v1 /O=Example/CN=kafka.test root ""
certificate common-name /CN=kafka.test root "subjectAltName=IP:127.0.0.1"
certificate hidden-common-name /CN=kafka.test root "subjectAltName=DNS:other.test"
certificate address-as-name /CN=127.0.0.1 root "subjectAltName=DNS:127.0.0.1"
certificate wildcard /CN=broker root "subjectAltName=DNS:*.test,DNS:k-*.example.test"
certificate self-signed /CN=kafka.test self "$CA"
certificate self-signed-leaf /CN=kafka.test self "basicConstraints=CA:FALSE"
certificate authority-as-leaf /CN=broker root "$CA $HOST"
certificate server-only /CN=broker root "$HOST extendedKeyUsage=serverAuth"
certificate client-only /CN=broker root "$HOST extendedKeyUsage=clientAuth"
certificate any-usage /CN=broker root "$HOST extendedKeyUsage=anyExtendedKeyUsage"
certificate encrypting /CN=broker root "$HOST keyUsage=keyEncipherment"
certificate netscape-server /CN=broker root "$HOST nsCertType=server"
certificate critical-policy /CN=broker root "$HOST certificatePolicies=critical,1.2.3.4"
certificate odd /CN=broker root "$HOST 1.2.3.4=critical,ASN1:NULL"
certificate outside-constraints /CN=broker constrained "subjectAltName=DNS:other.test"
certificate name-inside-constraints /CN=a.kafka.test constrained "basicConstraints=CA:FALSE"
certificate name-beside-constraints /CN=akafka.test constrained "basicConstraints=CA:FALSE"
certificate person-under-constraints "/CN=Ann Lee" constrained "basicConstraints=CA:FALSE"
certificate name-outside-constraints /CN=other.test constrained "basicConstraints=CA:FALSE"

for issuer in other-root same-name-root v1-root expired-root small-root unsigning-root middle lower \
    expired-middle unsigning-middle constrained odd-middle plain v1 self-signed-leaf; do
    certificate "of-$issuer" /CN=broker "$issuer" "$HOST"
done
