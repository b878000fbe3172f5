import type { Specification } from './statement.ts'

const clientOnly = 'binds the client, and a broker cannot see whether it is followed'
const clientReuse = 'binds the client, whose reuse of an identifier looks like a retransmission to a broker'
const fullQos = 'binds brokers without QoS 1 or 2; Grapevine has both'
const bridgeAsClient =
  'adds no requirement of its own; bridges act as MQTT clients and are tested against Mosquitto'
const wholeSuite = 'adds no requirement of its own: every test here uses only the specified protocol'
const innerFault = 'a client cannot provoke a transient fault inside the broker'

/**
 * Maps each specification statement that has no test to the reason. Do not list a statement that has a test, or one
 * that adds a requirement of its own, applies to Grapevine as a server and can be tested from outside.
 */
export const exemptions: Readonly<Record<Specification, ReadonlyMap<string, string>>> = {
  '5.0': because(
    [
      clientOnly,
      '3.1.2-20 3.1.2-21 3.2.2-4 3.2.2-5 3.2.2-11 3.2.2-18 3.2.2-21 3.3.2-10 3.3.4-8 4.5.0-2 4.6.0-1',
    ],
    [fullQos, '3.2.2-9 3.2.2-10 3.2.2-12'],
  ),
  '3.1.1': because(
    [clientOnly, '3.1.2-23 3.14.4-1 3.14.4-2 4.5.0-2 6.0.0-3 7.1.2-1'],
    [clientReuse, '2.3.1-2 2.3.1-3'],
    [innerFault, '4.8.0-2'],
    [bridgeAsClient, '7.0.0-1'],
    [wholeSuite, '7.0.0-2'],
  ),
}

function because(
  ...groups: readonly (readonly [reason: string, numbers: string])[]
): ReadonlyMap<string, string> {
  return new Map(
    groups.flatMap(([reason, numbers]) =>
      numbers.split(' ').map(number => [`MQTT-${number}`, reason] as const),
    ),
  )
}
