/**
 * The name of a server: 1 to 64 characters of A-Z a-z 0-9 . _ -
 *
 * **Details**
 *
 * Names are checked where they enter the program (flags, configuration files, peers). The core
 * checks them only when they become part of a configuration (`Configuration.problem`), because a
 * configuration is stored permanently.
 *
 * @category models
 * @since 0.1.0
 */
export type NodeId = string

/** Describes valid names in error messages. */
export const nodeIdRule = "1 to 64 characters of A-Z a-z 0-9 . _ -"

const pattern = /^[A-Za-z0-9._-]{1,64}$/

/** Returns true if `text` can name a server. Example: `isNodeId("n1")`. */
export const isNodeId = (text: string): boolean => pattern.test(text)

/** Returns true if `text` has the form of a disk id: 32 lowercase hexadecimal digits. */
export const isDiskId = (text: string): boolean => /^[0-9a-f]{32}$/.test(text)
