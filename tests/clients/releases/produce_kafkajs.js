// Writes batches with kafkajs. releases.rs describes the arguments.

const { Kafka, CompressionCodecs, logLevel } = require("kafkajs");
const lz4 = require("lz4-napi");
const { ZstdCodec } = require("zstd-codec");

const CODECS = { none: 0, gzip: 1, snappy: 2, lz4: 3, zstd: 4 };

async function main(bootstrap, prefix, codecs, ...batches) {
  // kafkajs has only gzip; applications register the others.
  const zstd = await new Promise((loaded) => ZstdCodec.run(({ Simple }) => loaded(new Simple())));
  CompressionCodecs[CODECS.snappy] = require("kafkajs-snappy");
  CompressionCodecs[CODECS.lz4] = () => ({ compress: ({ buffer }) => lz4.compressFrame(buffer) });
  CompressionCodecs[CODECS.zstd] = () => ({ compress: ({ buffer }) => Buffer.from(zstd.compress(buffer)) });

  const producer = new Kafka({ brokers: [bootstrap], logLevel: logLevel.ERROR }).producer();
  await producer.connect();
  for (const codec of codecs.split(",")) {
    for (const batch of batches) {
      const messages = batch.split(",").map((ms) => ({ value: "value ".repeat(3000), timestamp: Number(ms) }));
      await producer.send({ topic: prefix + codec, compression: CODECS[codec], messages });
    }
  }
  await producer.disconnect();
}

main(...process.argv.slice(2)).catch((error) => {
  console.error(error);
  process.exit(1);
});
