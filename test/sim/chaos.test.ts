import { testChaosSeeds } from './support/chaos-seeds.ts'

describe('Chaos runs on simulated clusters', () => testChaosSeeds('first'))
