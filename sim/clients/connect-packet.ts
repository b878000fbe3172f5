import type { IConnectPacket } from 'mqtt-packet'
import { PASSWORD } from '../world/sim-users.ts'
import type { ClientProfile } from './client-profile.ts'
import type { WillRecord } from './history.ts'

/** Receive Maximum of MQTT 5 clients. */
export const RECEIVE_MAX = 10
/** Keep-alive of the simulated clients. It is longer than their own timeout for a silent broker, which therefore fires first. */
const KEEP_ALIVE_SECONDS = 30

/** Returns the will of the client's connection. Its payload identifies the connection. */
export function willOf(
  { clientId, statusTopic, willDelaySeconds, willBytes = 0 }: ClientProfile,
  connectionNumber: number,
): WillRecord | undefined {
  if (willDelaySeconds === undefined) return undefined
  return {
    topic: statusTopic ?? `w/${clientId}`,
    payload: `will:${clientId}:${connectionNumber}`.padEnd(willBytes),
    delaySeconds: willDelaySeconds,
  }
}

export function connectPacket(
  {
    clientId,
    username,
    cleanStart,
    expirySeconds,
    version,
    statusTopic,
    maximumPacketSize,
    isWillRetained = false,
  }: ClientProfile,
  will: WillRecord | undefined,
): IConnectPacket {
  const isVersion5 = version === 5
  return {
    cmd: 'connect',
    protocolId: 'MQTT',
    protocolVersion: version,
    clientId,
    ...(username !== undefined && { username, password: Buffer.from(PASSWORD) }),
    clean: cleanStart,
    keepalive: KEEP_ALIVE_SECONDS,
    ...(isVersion5 && {
      properties: {
        sessionExpiryInterval: expirySeconds,
        receiveMaximum: RECEIVE_MAX,
        ...(maximumPacketSize !== undefined && { maximumPacketSize }),
      },
    }),
    ...(will !== undefined && {
      will: {
        topic: will.topic,
        payload: Buffer.from(will.payload),
        qos: 2,
        retain: isWillRetained || statusTopic !== undefined,
        ...(isVersion5 && { properties: { willDelayInterval: will.delaySeconds } }),
      },
    }),
  }
}
