/** A helper process that runs a part of the fleet. */
import { serve } from '../helper-process.ts'
import { LiveDevices, type LiveDevicesSpec } from './live-devices.ts'

let devices: LiveDevices

const api = {
  start(spec: LiveDevicesSpec): void {
    devices = new LiveDevices(spec)
  },
  counts: () => devices.counts,
  dropAll: (overMs: number) => devices.dropAll(overMs),
  expectLoss: (port: number) => devices.expectLoss(port),
}

export type DevicesApi = typeof api

serve(api)
