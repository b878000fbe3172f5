import { compareWithMosquitto } from './survey.ts'

describe('generated applications', () => {
  compareWithMosquitto(1, 6)
})
