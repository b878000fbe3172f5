import * as fc from 'fast-check'

/** Few distinct levels, so that random filters often match random topics. */
const level = fc.constantFrom('a', 'b', '', '$SYS', 'é')

export const topics = fc
  .array(level, { minLength: 1, maxLength: 4 })
  .map(levels => levels.join('/'))
  .filter(topic => topic !== '')

export const filters = fc
  .tuple(fc.array(fc.oneof(level, fc.constant('+')), { maxLength: 3 }), fc.boolean())
  .map(([levels, isOpen]) => [...levels, ...(isOpen ? ['#'] : [])].join('/'))
  .filter(filter => filter !== '')
