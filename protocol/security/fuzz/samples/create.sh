# Writes stores and keys with the password changeit and the least iterations, which a fuzzer reads quickly.
set -eu
cd "$(dirname "$0")"
PLAIN=../../samples/key_stores/plain.pem

store() { name=$1; shift; openssl pkcs12 -export -in $PLAIN -passout pass:changeit -iter 1 "$@" -out "$name.p12"; }
store checksum
store aes -nomac -certpbe aes-256-cbc
store legacy -nomac -legacy -certpbe PBE-SHA1-RC2-40
store plain_certificates -nomac -certpbe NONE -name broker

key() { name=$1; shift; openssl pkcs8 -topk8 -in $PLAIN -passout pass:changeit -outform DER "$@" -out "$name.p8"; }
key aes256 -iter 1 -v2 aes256
key aes128 -iter 1 -v2 aes128 -v2prf hmacWithSHA1
key des3 -iter 1 -v2 des3
key sha1_3des -iter 1 -v1 PBE-SHA1-3DES
key md5_des -iter 1 -v1 PBE-MD5-DES -provider legacy -provider default
key scrypt -scrypt -scrypt_N 2 -scrypt_r 1
