#!/usr/bin/env bash
# Apache Kafka: three brokers that are also the controllers; 8 partitions, three replicas, acks=all, min.insync.replicas=2.
# Each write is synced (flush.messages=1), unless SYNCED=no, which is Kafka's default.
# usage: kafka.sh ROW…     rows: sync-N async-N batch-N consume
. "$(dirname "$0")/common.sh"
version=${KAFKA_VERSION:-4.4.0}
home=$cache/kafka-$version
need java javac mvn
if [ ! -e "$home/complete" ]; then
  mkdir -p "$home"
  cat >"$home/pom.xml" <<END
<project>
  <modelVersion>4.0.0</modelVersion><groupId>ledgermq</groupId><artifactId>kafka</artifactId><version>0</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>$version</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-api</artifactId><version>2.0.20</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>2.0.20</version></dependency>
  </dependencies>
</project>
END
  mvn -q -B -f "$home/pom.xml" dependency:copy-dependencies -DincludeScope=runtime "-DoutputDirectory=$home" >&2
  touch "$home/complete"
fi
is_current "$home/load/KafkaLoad.class" "$rivals/java" || javac --release 25 -cp "$home/*" -d "$home/load" "$rivals"/java/{Load,KafkaLoad}.java

select_rows '(sync|async|batch)-[0-9]+|consume' "$@"
[ ${#rows[@]} -gt 0 ] || exit 0
if [ "${SYNCED:-yes}" = yes ]; then peer=kafka-synced syncing=log.flush.interval.messages=1; else peer=kafka syncing=; fi
java=(java -cp "$home/*:$home/load" -Djava.net.preferIPv4Stack=true "-Djava.io.tmpdir=$data" -XX:-UsePerfData)

read -ra ports <<<"$(free_ports 6)"
for at in 0 1 2; do
  cat >"$data/$at.properties" <<END
node.id=$at
process.roles=broker,controller
listeners=PLAINTEXT://127.0.0.1:${ports[at]},CONTROLLER://127.0.0.1:${ports[at + 3]}
controller.listener.names=CONTROLLER
controller.quorum.voters=0@127.0.0.1:${ports[3]},1@127.0.0.1:${ports[4]},2@127.0.0.1:${ports[5]}
log.dirs=$data/$at
min.insync.replicas=2
offsets.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
$syncing
END
  run_load "${java[@]}" -XX:TieredStopAtLevel=1 kafka.tools.StorageTool format --cluster-id bGVkZ2VybXEtY29tcGFyZQ \
    --config "$data/$at.properties" >"$data/format.log" 2>&1
done
# The heap and the collector are those of Kafka's own start script.
for at in 0 1 2; do serve "kafka-$at" "${java[@]}" -Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 kafka.Kafka "$data/$at.properties"; done
for at in 0 1 2; do until_logged "kafka-$at" 'Kafka Server started'; done

run_load "${java[@]}" -Xms1g -Xmx1g -Dorg.slf4j.simpleLogger.defaultLogLevel=error KafkaLoad "127.0.0.1:${ports[0]}" "$peer" "${rows[@]}"
