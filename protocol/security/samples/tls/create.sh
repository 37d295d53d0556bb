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

# certificate NAME SUBJECT ISSUER|self EXTENSIONS [KEY [OPTIONS]]. KEY may also be "-key FILE".
certificate() {
    case "${5:-}" in -key*) key=$5 ;; *) key="-newkey ${5:-$EC}" ;; esac
    openssl req -new $key -nodes -subj "$2" -keyout "$1.key" -out request.csr 2> log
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

# The others are for paths.txt.
LEAF="basicConstraints=CA:FALSE"
NAMES="$CA nameConstraints=critical"
printf '%s\n' [req] distinguished_name=it string_mask=MASK:0x800 [it] > bmp.cnf

certificate rolled-middle /CN=middle middle "$CA"
certificate leaf-middle /CN=leaf-middle root "$LEAF"
certificate bare-middle /CN=bare-middle root "keyUsage=keyCertSign"
certificate future-middle /CN=future-middle root "$CA" "$EC" "-startdate 21100101000000Z"
certificate mail-middle /CN=mail-middle root "$CA extendedKeyUsage=critical,emailProtection"
certificate netscape-middle /CN=netscape-middle root "$CA nsCertType=critical,emailCA"
certificate md5-middle /CN=md5-middle rsa-root "$CA" "$EC" "-md md5"
certificate small-middle /CN=small-middle root "$CA" rsa:512
certificate loop-start /CN=loop-b self "$CA"
certificate loop-a /CN=loop-a loop-start "$CA"
certificate loop-b /CN=loop-b loop-a "$CA" "-key loop-start.key"
certificate upper-case-root /CN=ROOT self "$CA" "-key root.key"
certificate bmp-root /CN=root self "$CA" "-key root.key -config bmp.cnf"
certificate other-id-root /CN=root self "$CA subjectKeyIdentifier=0102" "-key root.key"
certificate odd-root /CN=root self "$CA 1.2.3.4=critical,ASN1:NULL" "-key root.key"
certificate critical-netscape /CN=broker root "$HOST nsCertType=critical,client,server"
certificate critical-key-id /CN=broker root "$HOST subjectKeyIdentifier=critical,hash"
certificate broken-usage /CN=broker root "$HOST keyUsage=DER:0500"
certificate sha224 /CN=broker root "$HOST" "$EC" "-md sha224"
certificate sha512 /CN=broker root "$HOST" "$EC" "-md sha512"
certificate long-salt /CN=broker rsa-root "$HOST" "$EC" "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max"
certificate no-subject / root "subjectAltName=critical,DNS:kafka.test"
certificate no-subject-uncritical / root "$HOST"
certificate no-name / root "$LEAF"

certificate two-common-names /CN=other.test/CN=kafka.test root "$LEAF"
certificate latin1-name /CN=kafka.test root "subjectAltName=DER:30038201fc"
certificate nul-name /CN=broker root "subjectAltName=DER:300e820c6b61666b612e746573740078"
certificate relative-uri /CN=broker root "$HOST,URI:kafka"
certificate odd-hosts /CN=broker root "subjectAltName=DNS:x*.test,DNS:a_b.test,DNS:a.*.test"

certificate excluding /CN=excluding root "$NAMES,excluded;DNS:a.kafka.test,excluded;IP:10.0.0.0/255.0.0.0"
certificate dotted /CN=dotted root "$NAMES,permitted;DNS:.test"
certificate network /CN=network root "$NAMES,permitted;IP:10.0.0.0/255.0.0.0"
certificate mail /CN=mail root "$NAMES,permitted;email:kafka.test"
certificate uri /CN=uri root "$NAMES,permitted;URI:kafka.test"
certificate directory /CN=directory root "$NAMES,permitted;dirName:a,excluded;dirName:b [a] O=A [b] O=A OU=Admin"
certificate registered /CN=registered root "$NAMES,permitted;RID:1.2.3"
# DNS:kafka.test with a maximum distance; then excluded DNS:a before permitted DNS:b.
certificate distance /CN=distance root "$NAMES,DER:3013a011300f820a6b61666b612e74657374810101"
certificate reversed /CN=reversed root "$NAMES,DER:300ea1053003820161a0053003820162"
certificate unconstrained /CN=constrained root "$CA" "-key constrained.key"
certificate named-lower /CN=named-lower constrained "$CA"
certificate widening "/CN=Widening CA" constrained "$NAMES,permitted;DNS:test"
certificate rolled-constrained /CN=constrained constrained "$CA"
certificate foreign-lower /O=B/CN=foreign-lower directory "$CA"
certificate beyond-constraints /CN=broker widening "subjectAltName=DNS:other.test"
certificate below-foreign /O=A/CN=broker foreign-lower "$HOST"
certificate v1-in-constraints /CN=kafka.test constrained ""
certificate number-in-constraints /CN=1234 constrained "$LEAF"
certificate account-in-constraints /CN=an_account constrained "$LEAF"
certificate wildcard-outside-constraints "/CN=*.test" constrained "$LEAF"
certificate own-name-outside-constraints /CN=constrained constrained "$LEAF"
certificate excluded /CN=broker excluding "$HOST,DNS:B.A.kafka.test"
certificate excluded-wildcard /CN=broker excluding "subjectAltName=DNS:*.kafka.test"
certificate excluded-address /CN=broker excluding "$HOST,IP:10.0.0.1"
certificate excluded-mapped /CN=broker excluding "$HOST,IP:::ffff:10.0.0.1"
certificate in-network /CN=broker network "$HOST,IP:10.0.0.1"
certificate outside-network /CN=broker network "$HOST,IP:11.0.0.1"
certificate v6-outside-network /CN=broker network "$HOST,IP:::1"
certificate name-outside-network /CN=11.0.0.1 network "$HOST"
certificate in-mail /CN=broker mail "$HOST,email:a@KAFKA.test"
certificate outside-mail /CN=broker mail "$HOST,email:a@b.kafka.test"
certificate subject-in-mail /CN=kafka.test/emailAddress=a@kafka.test mail "$LEAF"
certificate subject-outside-mail /CN=kafka.test/emailAddress=a@other.test mail "$LEAF"
certificate in-uri /CN=broker uri "$HOST,URI:spiffe://a@kafka.test:1/b"
certificate outside-uri /CN=broker uri "$HOST,URI:spiffe://kafka.test@a.kafka.test/kafka.test"
certificate hostless-uri /CN=broker uri "$HOST,URI:urn:kafka.test"
certificate in-directory /O=a/CN=broker directory "$HOST"
certificate outside-directory /CN=broker/O=A directory "$HOST"
certificate excluded-directory /O=A/OU=ADMIN/CN=broker directory "$HOST"
certificate bmp-excluded-directory /O=A/OU=Admin/CN=broker directory "$HOST" "$EC -config bmp.cnf"
certificate name-outside-directory /O=A/CN=broker directory "$HOST,dirName:a [a] O=B"
certificate outside-registered /CN=broker registered "$HOST,RID:1.2.4"

POLICY=certificatePolicies
QUALIFIED="$POLICY=critical,@a [a] policyIdentifier=1.2.3 CPS=http://kafka.test"
REQUIRING="$CA policyConstraints=critical,requireExplicitPolicy"
certificate qualified /CN=broker root "$HOST $QUALIFIED"
certificate qualified-of-middle /CN=broker middle "$HOST $QUALIFIED"
certificate requiring /CN=requiring root "$REQUIRING:0 $POLICY=1.2.3"
certificate requiring-next /CN=requiring-next root "$REQUIRING:1"
certificate requiring-later /CN=requiring-later root "$REQUIRING:2"
certificate inhibiting /CN=inhibiting root "$REQUIRING:0,inhibitPolicyMapping:0 $POLICY=anyPolicy \
    inhibitAnyPolicy=critical,0"
certificate mapping /CN=mapping root "$REQUIRING:0 $POLICY=1.2.3 policyMappings=1.2.3:1.2.4"
certificate inhibited /CN=inhibited inhibiting "$CA $POLICY=1.2.3 policyMappings=1.2.3:1.2.4"
certificate mapping-any /CN=mapping-any root "$CA $POLICY=1.2.3 policyMappings=anyPolicy:1.2.4"
for authority in requiring mapping inhibiting; do
    for policy in 1.2.3 1.2.4 anyPolicy; do
        certificate "$policy-of-$authority" /CN=broker "$authority" "$HOST $POLICY=$policy"
    done
done
certificate 1.2.4-of-inhibited /CN=broker inhibited "$HOST $POLICY=1.2.4"

for issuer in rolled-middle leaf-middle bare-middle future-middle mail-middle netscape-middle md5-middle \
    small-middle loop-a excluding dotted registered distance reversed named-lower widening rolled-constrained \
    requiring requiring-next requiring-later mapping-any; do
    certificate "of-$issuer" /CN=broker "$issuer" "$HOST"
done
