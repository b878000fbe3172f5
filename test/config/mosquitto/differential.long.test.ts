import { compareWithMosquitto } from './differential.ts'

describe('many converted mosquitto.conf files', () => {
  for (const seed of [2, 3, 4, 5])
    it(`admit the same clients as Mosquitto, and let them publish to no additional topics (seed ${seed})`, () =>
      compareWithMosquitto(seed, 60))
})
