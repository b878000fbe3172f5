import { testChaosSeeds } from './support/chaos-seeds.ts'

describe('Further chaos runs on simulated clusters', () => testChaosSeeds('remaining'))
