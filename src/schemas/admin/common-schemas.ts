import { z } from 'zod'

export const responderSchema = z.string().describe('The responding node.')
export const timeSchema = z.number().describe('Unix time in milliseconds.')
export const qosSchema = z.union([z.literal(0), z.literal(1), z.literal(2)])
export const dryRunSchema = z.boolean().default(false).describe('Only report what would be removed.')
