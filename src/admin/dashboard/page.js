// @ts-check
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */

/**
 * A page is created on navigation. Until it is closed, it is updated after each action and each change of its parameters, and about every
 * two seconds while the tab is visible.
 *
 * @typedef {object} Page
 * @property {(status: NodeStatusView) => unknown} update Its promise resolves when the page is current, and rejects if it is not.
 * @property {() => void} [close]
 */

export {}
