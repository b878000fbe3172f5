/** A helper process that runs a part of the fleet. */
import { serve } from '../helper-process.ts'
import { type Interruption, LiveDevices, type LiveDevicesSpec } from './live-devices.ts'

let devices: LiveDevices

const api = {
  start(spec: LiveDevicesSpec): void {
    devices = new LiveDevices(spec)
  },
  counts: () => devices.counts,
  interrupt: (interruption: Interruption) => devices.interrupt(interruption),
  outagesMs: () => devices.outagesMs,
  acknowledgedReports: () => devices.acknowledgedReports,
  receivedCommands: () => devices.receivedCommands,
}

export type DevicesApi = typeof api

serve(api)
