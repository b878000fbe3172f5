/** Maps Mosquitto's limits to configuration keys. */
import { limits, NEVER_EXPIRES } from '../../../core/limits.ts'
import type { Endpoint } from './endpoints.ts'
import type { Values } from './listener-keys.ts'
import type { Conf, Directive } from './parse-conf.ts'
import type { Report } from './report.ts'

const PACKET_BYTES_MIN = 1024
const PACKET_BYTES_IN_21 = 2_000_000
const CONNECTIONS_MAX = 10_000_000

export function setLimits(
  values: Values,
  { global: { options }, isVersion21 }: Conf,
  endpoints: readonly Endpoint[],
  report: Report,
): void {
  /** Where several directives map to one key, the lowest value applies. */
  const lower = (key: string, value: number): void =>
    void values.set(key, Math.min(value, Number(values.get(key) ?? value)))
  const clamp = (directive: Directive, key: string, value: number, min: number, max: number): void => {
    const allowed = Math.min(Math.max(value, min), max)
    if (allowed !== value) report.note(directive, `${key} takes ${min} to ${max}, so ${allowed} is used`)
    lower(key, allowed)
  }
  values.set('sessions.expiryIntervalMax', NEVER_EXPIRES).set('mqtt.packetBytesMax', limits.packetBytesMax)
  if (isVersion21 && !options.has('max_packet_size')) lower('mqtt.packetBytesMax', PACKET_BYTES_IN_21)
  for (const { topicAliasMax, connectionsMax } of endpoints) {
    if (topicAliasMax !== undefined) lower('mqtt.topicAliasMax', topicAliasMax)
    if (connectionsMax !== undefined && endpoints.length === 1)
      lower('mqtt.connectionsMax', Math.min(connectionsMax, CONNECTIONS_MAX))
  }

  for (const directive of options.values()) {
    const value = Number(directive.value)
    switch (directive.name) {
      case 'message_size_limit':
      case 'max_packet_size':
        if (value === 0) break
        if (value < PACKET_BYTES_MIN)
          report.fault(directive, `has no equivalent: the lowest mqtt.packetBytesMax is ${PACKET_BYTES_MIN}`)
        else if (directive.name === 'message_size_limit')
          report.note(
            directive,
            'converted to mqtt.packetBytesMax, which counts the topic and properties as well as the payload',
          )
        clamp(directive, 'mqtt.packetBytesMax', value, PACKET_BYTES_MIN, limits.packetBytesMax)
        break
      case 'global_max_connections':
        if (value > 0) clamp(directive, 'mqtt.connectionsMax', value, 1, CONNECTIONS_MAX)
        break
      case 'max_inflight_messages':
        values.set('sessions.inflightMax', value > 0 ? value : 65_535)
        break
      case 'max_queued_messages':
        if (value > 0) clamp(directive, 'queues.sessionMessagesMax', value, 1, 10_000_000)
        break
      case 'max_queued_bytes':
        if (value > 0) clamp(directive, 'queues.sessionBytesMax', value, 1024, 2 ** 40)
        break
      case 'max_keepalive':
        if (value === 0) break
        values.set('mqtt.keepAliveMax', value)
        report.note(
          directive,
          'mqtt.keepAliveMax applies to MQTT 5 clients only; older clients keep their own keep-alive',
        )
        break
      case 'sys_interval':
        clamp(directive, 'mqtt.sysIntervalMs', value * 1000, 0, 3_600_000)
        break
      case 'persistent_client_expiration':
        lower('sessions.expiryIntervalMax', value)
        break
      case 'retain_available':
        values.set('mqtt.retainAvailable', directive.value)
    }
  }
}
