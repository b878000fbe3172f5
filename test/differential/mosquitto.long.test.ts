import { compareWithMosquitto } from './survey.ts'

const SEEDS = Number(process.env['SEEDS'] ?? 300)
const FROM = Number(process.env['FROM'] ?? 1)

describe(`${SEEDS} generated applications @soak`, () => {
  compareWithMosquitto(FROM, SEEDS)
})
