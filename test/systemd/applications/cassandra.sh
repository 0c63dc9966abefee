# Starts a small Cassandra node with the token $TOKEN. As in the official image, it listens on `hostname -i`.
set -eu

cat >/tmp/cassandra.yaml <<END
listen_address: "$(hostname -i)"
rpc_address: localhost
initial_token: "$TOKEN"
seed_provider:
  - class_name: org.apache.cassandra.locator.SimpleSeedProvider
    parameters: [{ seeds: "cassandra1,cassandra2,cassandra3" }]
partitioner: org.apache.cassandra.dht.Murmur3Partitioner
endpoint_snitch: SimpleSnitch
commitlog_sync: batch
commitlog_segment_size: 4MiB
END
cat >/tmp/logback.xml <<END
<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%date %level %msg%n</pattern></encoder>
  </appender>
  <root level="INFO"><appender-ref ref="out"/></root>
</configuration>
END

opens=(
  java.base/{java.{io,lang,lang.reflect,nio,util,util.concurrent,util.concurrent.atomic},jdk.internal.{misc,ref},sun.nio.ch}
  java.rmi/sun.rmi.{registry,server}
  jdk.management/com.sun.management.internal
)
opens=("${opens[@]/#/--add-opens=}")
exec java -Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC "${opens[@]/%/=ALL-UNNAMED}" -cp '/project/cassandra/*' \
  -javaagent:"$(echo /project/cassandra/jamm-*.jar)" -Djava.net.preferIPv4Stack=true \
  -Dlogback.configurationFile=/tmp/logback.xml -Dcassandra.config=file:///tmp/cassandra.yaml \
  -Dcassandra.storagedir=/data -Dcassandra-foreground=yes -Dcassandra.skip_wait_for_gossip_to_settle=0 \
  -Dcassandra.ring_delay_ms=5000 org.apache.cassandra.service.CassandraDaemon
