import { nats, startNatsCluster } from './nats.ts'
import { missingRabbitmq, startRabbitmqCluster } from './rabbitmq.ts'
import { missingRmqtt, startRmqttCluster } from './rmqtt.ts'

/** The other brokers that form a cluster. `requirement` makes a scenario skip one that is not installed. */
export const peerClusters = {
  nats: { name: 'NATS', start: startNatsCluster, requirement: { beside: nats } },
  rabbitmq: { name: 'RabbitMQ', start: startRabbitmqCluster, requirement: { missing: missingRabbitmq } },
  rmqtt: { name: 'RMQTT', start: startRmqttCluster, requirement: { missing: missingRmqtt } },
}

export type PeerId = keyof typeof peerClusters
