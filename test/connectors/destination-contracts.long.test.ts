import { destinationContract, type Destinations } from '../contract/destination-contract.ts'
import { FaultProxy } from '../support/fault-proxy.ts'
import { ConnectorNode } from './connector-node.ts'
import { startKafkaDestinations } from './sinks/kafka-destinations.ts'
import { startPostgresDestinations } from './sinks/postgres-destinations.ts'

/** Remote nodes whose ACL denies the topics `+/denied`. A link is named after its remote cluster, so each connector gets its own. */
function remoteBrokers(type: 'mqtt' | 'link'): Destinations {
  const closers: (() => Promise<void>)[] = []
  return {
    window: 4096,
    refusedMessage: name => ({ topic: `${name}/denied`, payload: 'poison' }),
    async create(name) {
      const remote = await ConnectorNode.start(name, 'pattern deny +/denied\npattern readwrite #')
      const proxy = await FaultProxy.start(remote.mqttPort)
      const nowhere = await FaultProxy.start()
      nowhere.setDown(true)
      closers.push(
        () => remote.stop(),
        () => proxy.close(),
        () => nowhere.close(),
      )
      const filter = `${name}/#`
      const stored: string[] = []
      await remote.node.subscribe(filter, ({ payload }) => void stored.push(payload.toString()), { qos: 1 })
      // A cluster accepts a link only if it declares the reverse one.
      if (type === 'link')
        await remote.apply('source', {
          type,
          urls: [`mqtt://127.0.0.1:${nowhere.port}`],
          filters: ['unused'],
          acceptUser: 'source',
        })
      const own =
        type === 'link' ? { filters: [filter], interest: false } : { topics: [{ filter, direction: 'out' }] }
      return {
        proxy,
        keys: { type, urls: [`mqtt://127.0.0.1:${proxy.port}`], username: 'source', ...own },
        stored: () => Promise.resolve(stored),
      }
    },
    async close() {
      await Promise.all(closers.map(close => close()))
    },
  }
}

destinationContract('PostgreSQL sink', startPostgresDestinations)
destinationContract('Kafka sink', startKafkaDestinations)
destinationContract('MQTT bridge', () => Promise.resolve(remoteBrokers('mqtt')))
destinationContract('Cluster link', () => Promise.resolve(remoteBrokers('link')))
