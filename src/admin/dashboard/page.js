// @ts-check
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */

/**
 * A page is created on navigation, and receives the cluster status about every two seconds while the tab is visible, until it is closed.
 *
 * @typedef {object} Page
 * @property {(status: NodeStatusView) => void | Promise<void>} update
 * @property {() => void} [close]
 */

export {}
