import { compareWithMosquitto } from './differential.ts'

describe('a converted mosquitto.conf', () => {
  it('admits the same clients as Mosquitto, and lets them publish to no additional topics', async function () {
    this.timeout(180_000)
    await compareWithMosquitto(1, 16)
  })
})
