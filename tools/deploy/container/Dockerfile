# `cargo xtask package` puts this file and the binary into target/package/container:
#
#     docker build -t chiplog target/package/container

# The authorities for an identity provider of OAUTHBEARER, without the programs that their package needs.
FROM debian:bookworm-slim AS authorities
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates

# Testcontainers' modules need sh, bash, sed, sleep and hostname.
FROM debian:bookworm-slim
LABEL org.opencontainers.image.title=chiplog org.opencontainers.image.licenses=Apache-2.0
COPY --from=authorities /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY copyright /usr/share/doc/chiplog/
COPY chiplog kafka-tool zookeeper-server-start /usr/local/bin/
COPY run /etc/kafka/docker/
COPY bash-config configure run /etc/confluent/docker/

# Any user may write the data, and edit the scripts in /etc/confluent/docker as two of the modules do.
RUN set -e; \
    ln -s run /etc/confluent/docker/launch; \
    chmod 777 /etc/confluent/docker; \
    install -d -m 1777 /var/lib/kafka/data /bitnami/kafka/data; \
    install -d /etc/kafka/secrets /mnt/shared/config /opt/kafka/bin; \
    echo 'chiplog:x:1000:0:chiplog:/var/lib/kafka:/bin/bash' >> /etc/passwd; \
    for tool in acls cluster configs console-consumer console-producer consumer-groups delegation-tokens \
            delete-records dump-log features get-offsets leader-election log-dirs metadata-quorum \
            reassign-partitions storage topics transactions; do \
        for link in /usr/local/bin/kafka-$tool /usr/local/bin/kafka-$tool.sh /opt/kafka/bin/kafka-$tool.sh; do \
            ln -s /usr/local/bin/kafka-tool $link; \
        done; \
    done

USER 1000:0
VOLUME /var/lib/kafka/data
EXPOSE 9092 9404
# Not an ENTRYPOINT: Testcontainers replaces only the command.
CMD ["chiplog", "container"]
