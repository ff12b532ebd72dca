// kafkajs:  node kafkajs.js BOOTSTRAP TOPIC END
'use strict'

const { CompressionCodecs, CompressionTypes, Kafka, logLevel } = require('kafkajs')
const lz4 = require('lz4-napi')
const zstd = require('@bokuweb/zstd-wasm')

CompressionCodecs[CompressionTypes.Snappy] = require('kafkajs-snappy')
CompressionCodecs[CompressionTypes.LZ4] = () => ({ decompress: async buffer => lz4.decompressFrame(buffer) })
CompressionCodecs[CompressionTypes.ZSTD] = () => ({ decompress: async buffer => Buffer.from(zstd.decompress(buffer)) })

const [bootstrap, topic, end] = process.argv.slice(2)
const kafka = new Kafka({ brokers: bootstrap.split(','), logLevel: logLevel.ERROR })

async function main() {
  await zstd.init()
  const consumer = kafka.consumer({ groupId: `${topic}-kafkajs`, maxBytesPerPartition: 20000, maxWaitTimeInMs: 200 })
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  await new Promise((done, failed) => {
    consumer.on(consumer.events.CRASH, event => failed(event.payload.error))
    consumer.run({
      autoCommit: false,
      eachBatch: async ({ batch }) => {
        for (const { offset, key, value } of batch.messages) {
          console.log(`${offset}\t${key}\t${value === null ? '(none)' : value}`)
        }
        // Where it asks for more.
        const position = Number(batch.lastOffset()) + 1
        if (position >= Number(end)) done(console.log(`position ${position}`))
      },
    }).catch(failed)
  })
  await consumer.disconnect()
}

main().catch(error => {
  console.error(error)
  process.exitCode = 1
})
