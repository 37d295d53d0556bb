// Writes batches with sarama or kafka-go. The arguments are the client's name and those of releases.rs.
package main

import (
	"context"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
)

// Only full batches are sent.
const linger = time.Hour

var value = []byte(strings.Repeat("value ", 3000))
var codecs = map[string]int8{"none": 0, "gzip": 1, "snappy": 2, "lz4": 3, "zstd": 4}
var clients = map[string]func(string, string, int8, []time.Time){
	"sarama":          withSarama,
	"kafka-go-writer": withWriter,
	"kafka-go-conn":   withConn,
}

func main() {
	write, bootstrap, prefix := clients[os.Args[1]], os.Args[2], os.Args[3]
	for _, codec := range strings.Split(os.Args[4], ",") {
		for _, batch := range os.Args[5:] {
			var times []time.Time
			for _, word := range strings.Split(batch, ",") {
				ms, err := strconv.ParseInt(word, 10, 64)
				check(err)
				times = append(times, time.UnixMilli(ms))
			}
			write(bootstrap, prefix+codec, codecs[codec], times)
		}
	}
}

func withSarama(bootstrap, topic string, codec int8, times []time.Time) {
	config := sarama.NewConfig()
	config.Version = sarama.V2_1_0_0 // The first with zstd.
	config.Metadata.Full = false
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Compression = sarama.CompressionCodec(codec)
	config.Producer.Flush.Messages = len(times)
	config.Producer.Flush.Frequency = linger
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer([]string{bootstrap}, config)
	check(err)
	var batch []*sarama.ProducerMessage
	for _, at := range times {
		batch = append(batch, &sarama.ProducerMessage{Topic: topic, Value: sarama.ByteEncoder(value), Timestamp: at})
	}
	check(producer.SendMessages(batch))
	check(producer.Close())
}

func withWriter(bootstrap, topic string, codec int8, times []time.Time) {
	writer := kafka.Writer{
		Addr:         kafka.TCP(bootstrap),
		Topic:        topic,
		RequiredAcks: kafka.RequireAll,
		Compression:  kafka.Compression(codec),
		BatchSize:    len(times),
		BatchTimeout: linger,
	}
	check(writer.WriteMessages(context.Background(), messages(times)...))
	check(writer.Close())
}

// kafka-go's Conn has another encoder than its Writer.
func withConn(bootstrap, topic string, codec int8, times []time.Time) {
	conn, err := kafka.DialLeader(context.Background(), "tcp", bootstrap, topic, 0)
	check(err)
	_, err = conn.WriteCompressedMessages(kafka.Compression(codec).Codec(), messages(times)...)
	check(err)
	check(conn.Close())
}

func messages(times []time.Time) (batch []kafka.Message) {
	for _, at := range times {
		batch = append(batch, kafka.Message{Value: value, Time: at})
	}
	return batch
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
