import assert from 'node:assert/strict'
import mqtt, { type MqttClient } from 'mqtt'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import { until } from '../support/polling.ts'
import { RealMesh } from '../support/real-mesh.ts'

const STATE = '$SYS/broker/connection/gate/state'

/**
 * The messages that a client receives on topics that start with `root`, in order, as `topic payload`, followed by `retained` if
 * RETAIN is set.
 */
class Received {
  readonly lines: string[] = []
  #wake = (): void => {}

  constructor(client: MqttClient, root: string) {
    client.on('message', (topic, payload, { retain }) => {
      if (!topic.startsWith(root)) return
      this.lines.push(`${topic} ${payload.toString()}${retain ? ' retained' : ''}`)
      this.#wake()
    })
  }

  /** Resolves when one of `lines` has arrived. */
  async until(...lines: string[]): Promise<readonly string[]> {
    while (!lines.some(line => this.lines.includes(line)))
      await new Promise<void>(resolve => (this.#wake = resolve))
    return this.lines
  }
}

for (const protocol of ['mqttv31', 'mqttv311', 'mqttv50']) {
  describe(`a Mosquitto that bridges all topics to one of two nodes over ${protocol}`, function () {
    this.timeout(60_000)
    let mesh: RealMesh
    let mosquitto: Mosquitto
    let there: MqttClient
    let clients: MqttClient[]

    /** Connects a client to Mosquitto. MQTT.js reconnects it after a restart. */
    async function connectThere(clientId: string): Promise<MqttClient> {
      const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${mosquitto.port}`, {
        clientId,
        reconnectPeriod: 100,
      })
      clients.push(client)
      return client
    }

    /** Subscribes and collects the messages. */
    async function listen(client: MqttClient, root: string): Promise<Received> {
      const received = new Received(client, root)
      // The property makes Grapevine delay SUBACK until all nodes know the subscription, up to a timeout. MQTT 3.1.1 clients omit it.
      const properties = { userProperties: { 'suback-barrier': 'all' } }
      await client.subscribeAsync(`${root}/#`, { qos: 1, properties })
      return received
    }

    /** Resolves when the bridge's retained state message on node-1 is `state` ('1' means connected). */
    async function bridgeIs(state: '0' | '1'): Promise<void> {
      const client = await mesh.connect(1, `watcher-of-${state}`)
      const received = new Received(client, STATE)
      await client.subscribeAsync(STATE, { qos: 1, rap: true })
      await received.until(`${STATE} ${state} retained`)
      await client.endAsync()
    }

    /** Resolves when node-1 has learned of the bridge's subscription on node-0. */
    async function bridgeListens(): Promise<void> {
      const isKnown = (): boolean =>
        mesh
          .node(1)
          .clusterStatus()
          .members.some(({ nodeId, filters }) => nodeId === 'node-0' && filters === 1)
      await until(isKnown)
    }

    before(async () => {
      clients = []
      const [port = 0] = await freePorts(1)
      mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], store: 'shared', mqttPorts: [port] })
      mosquitto = await Mosquitto.start([
        'connection gate',
        `address 127.0.0.1:${port}`,
        'remote_clientid gate',
        `bridge_protocol_version ${protocol}`,
        'restart_timeout 1',
        'topic # both 1',
      ])
      there = await connectThere('there')
      await bridgeIs('1')
      await bridgeListens()
    })

    after(async () => {
      await Promise.all(clients.map(client => client.endAsync(true)))
      await mosquitto.close()
      await mesh.close()
    })

    it('relays messages in both directions without loops', async () => {
      const here = await mesh.connect(1, 'here')
      const gotHere = await listen(here, 'both')
      const gotThere = await listen(there, 'both')
      await there.publishAsync('both/1', 'there', { qos: 1 })
      await gotHere.until('both/1 there')
      await here.publishAsync('both/2', 'here', { qos: 1 })
      assert.deepEqual(await gotThere.until('both/2 here'), ['both/1 there', 'both/2 here'])
      assert.deepEqual(gotHere.lines, ['both/1 there', 'both/2 here'])
    })

    it('relays retained messages in both directions, and applies a deletion made in the cluster', async () => {
      const here = await mesh.connect(1, 'retainer')
      const live = await listen(there, 'kept')
      await here.publishAsync('kept/here', 'a', { qos: 1, retain: true })
      await live.until('kept/here a')
      const late = await listen(await connectThere('late'), 'kept')
      await late.until('kept/here a retained')
      await here.publishAsync('kept/here', '', { qos: 1, retain: true })
      await late.until('kept/here ')
      await there.publishAsync('kept/there', 'b', { qos: 1, retain: true })
      await live.until('kept/there b')
      const lateHere = await listen(await mesh.connect(1, 'late'), 'kept')
      assert.deepEqual(await lateHere.until('kept/there b retained'), ['kept/there b retained'])
      const later = await listen(await connectThere('later'), 'kept')
      assert.deepEqual(await later.until('kept/there b retained'), ['kept/there b retained'])
    })

    it('is reported as down and then up in its $SYS state topic, and catches up on retained messages', async () => {
      await mosquitto.kill()
      await bridgeIs('0')
      const here = await mesh.connect(1, 'publisher')
      await here.publishAsync('meanwhile/1', 'kept', { qos: 1, retain: true })
      await mosquitto.restart()
      await bridgeIs('1')
      const received = await listen(await connectThere('back'), 'meanwhile')
      // The message has no retain flag if this client subscribes before the bridge has relayed it.
      await received.until('meanwhile/1 kept retained', 'meanwhile/1 kept')
    })

    if (protocol !== 'mqttv311') return // reconnecting takes seconds, so test only one protocol
    it('reconnects to a restarted node', async () => {
      await mesh.node(0).stop()
      await there.publishAsync('restart/1', 'waits', { qos: 1 })
      const gotThere = await listen(there, 'restart')
      const here = await mesh.connect(1, 'stays')
      const gotHere = await listen(here, 'restart')
      await mesh.startAgain(0)
      await gotHere.until('restart/1 waits')
      await bridgeListens()
      await here.publishAsync('restart/2', 'back', { qos: 1 })
      assert.deepEqual(await gotThere.until('restart/2 back'), ['restart/2 back'])
    })
  })
}
