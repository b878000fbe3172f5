import type { PlainPacket, Publication } from '../publication.ts'

/** A publication together with its original packet. */
export interface PacketPublication extends Publication {
  readonly packet: PlainPacket
}

/** Parses the QoS 0 PUBLISH packets that nodes forward verbatim. */
export interface PlainPacketReader {
  /**
   * Parses the packet at `start`. The result holds views of `bytes`, and its `packet.end` is the start of the next
   * packet. Returns undefined if the packet is incomplete, malformed or not a `PlainPacket`.
   */
  read(
    bytes: Uint8Array,
    start: number,
    isVersion5: boolean,
    publisher?: string,
  ): PacketPublication | undefined
}
