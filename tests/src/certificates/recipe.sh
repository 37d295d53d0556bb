# Creates the shared certificates and stores of the tests in the current directory.
#
# Each identity has NAME.key, NAME.crt, NAME.pem (key and chain) and NAME.p12.
set -eu

EC="-newkey ec -pkeyopt ec_paramgen_curve:P-256"
VALID="-startdate 20200101000000Z -enddate 21200101000000Z"
EXPIRED="-startdate 20200101000000Z -enddate 20210101000000Z"
HOSTS="DNS:localhost,IP:::1$(for last in 1 2 3 4 5 6 7 8 9; do printf ,IP:127.0.0.$last; done)"

cat > ca.cnf <<END
[ca]
default_ca = tests
[tests]
database = index.txt
new_certs_dir = .
rand_serial = yes
unique_subject = no
default_md = sha256
policy = any
[any]
commonName = optional
END
: > index.txt

# authority NAME SUBJECT
authority() {
    openssl req -x509 $EC -nodes -days 36500 -subj "$2" -keyout "$1.key" -out "$1.pem"
}

# stores NAME [ISSUER'S FILE]
stores() {
    cat "$1.key" "$1.crt" ${2:-} > "$1.pem"
    openssl pkcs12 -export -name "$1" -in "$1.pem" -out "$1.p12" -passout pass:changeit
}

# identity NAME SUBJECT AUTHORITY DATES EXTENSIONS [KEY]
identity() {
    openssl req -new ${6:-$EC} -nodes -subj "$2" -keyout "$1.key" -out request.csr
    printf '%s\n' $5 > extensions.cnf
    openssl ca -batch -notext -preserveDN -config ca.cnf -cert "$3.pem" -keyfile "$3.key" $4 \
        ${5:+-extfile extensions.cnf} -in request.csr -out "$1.crt"
    stores "$1" "$3.pem"
}

authority ca /CN=authority
authority other-ca /CN=other-authority
authority same-name-ca /CN=authority
cat ca.pem other-ca.pem > both-cas.pem

BROKER="basicConstraints=CA:FALSE extendedKeyUsage=serverAuth,clientAuth subjectAltName"
identity broker /CN=broker ca "$VALID" "$BROKER=$HOSTS"
identity broker-rsa /CN=broker ca "$VALID" "$BROKER=$HOSTS" "-newkey rsa:2048"
identity broker-renewed /CN=broker ca "$VALID" "$BROKER=$HOSTS,DNS:renewed.test"
identity broker-fewer-names /CN=broker ca "$VALID" "$BROKER=DNS:localhost,IP:127.0.0.1"
identity broker-other-subject /CN=other ca "$VALID" "$BROKER=$HOSTS"
identity broker-other-host /CN=broker ca "$VALID" "$BROKER=DNS:elsewhere.test"
identity broker-other-ca /CN=broker other-ca "$VALID" "$BROKER=$HOSTS"
identity broker-expired /CN=broker ca "$EXPIRED" "$BROKER=$HOSTS"

CLIENT="basicConstraints=CA:FALSE extendedKeyUsage=clientAuth"
identity alice /CN=alice ca "$VALID" "$CLIENT"
identity bob /CN=bob ca "$VALID" "$CLIENT"
identity expired /CN=expired ca "$EXPIRED" "$CLIENT"
identity stranger /CN=stranger other-ca "$VALID" "$CLIENT"
identity forged /CN=alice same-name-ca "$VALID" "$CLIENT"
# Without extensions, OpenSSL before 3.2 writes version 1.
identity carol "/C=US/O=Example, Inc./OU=Sales/CN=carol" ca "$VALID" ""

openssl req -x509 $EC -nodes -days 36500 -subj /CN=localhost -keyout self-signed.key -out self-signed.crt
stores self-signed

KEYTOOL="keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt -storepass changeit"
$KEYTOOL -importcert -alias ca -file ca.pem -keystore trust.jks -storetype JKS
$KEYTOOL -importcert -alias ca -file ca.pem -keystore trust.p12 -storetype PKCS12
for name in broker alice; do
    $KEYTOOL -importkeystore -srckeystore $name.p12 -srcstorepass changeit \
        -destkeystore $name.jks -deststoretype JKS
done

# The key set of an identity provider, jwks.json, and its OAUTHBEARER tokens, NAME.jwt.
base64url() {
    openssl base64 -A | tr +/ -_ | tr -d =
}

# token NAME USER AUDIENCE EXPIRY KEY
token() {
    header=$(printf '{"alg":"RS256","kid":"tests"}' | base64url)
    claims=$(printf '{"sub":"%s","aud":"%s","iat":1000,"exp":%s}' "$2" "$3" "$4" | base64url)
    signature=$(printf %s "$header.$claims" | openssl dgst -sha256 -sign "$5" | base64url)
    printf %s "$header.$claims.$signature" > "$1.jwt"
}

openssl genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:2048 -out provider.key
# The 256 bytes of the modulus follow 33 bytes of DER.
modulus=$(openssl pkey -in provider.key -pubout -outform DER | head -c 289 | tail -c 256 | base64url)
printf '{"keys":[{"kty":"RSA","kid":"tests","n":"%s","e":"AQAB"}]}' "$modulus" > jwks.json
token alice alice kafka 4000000000 provider.key
token bob bob kafka 4000000000 provider.key
token expired alice kafka 2000 provider.key
token other-audience alice other 4000000000 provider.key
token forged alice kafka 4000000000 broker-rsa.key
