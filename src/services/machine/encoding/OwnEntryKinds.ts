/**
 * Lists the kinds of entries that Titan itself writes for a machine, and tells them from clients'
 * commands. Each kind begins with its own prefix, called its *mark*.
 */
import { firstLevel } from "../../../support/Features.ts"
import * as ConsumerEntries from "./ConsumerEntries.ts"
import * as HandlerEntries from "./HandlerEntries.ts"
import * as KeyEntries from "./KeyEntries.ts"
import * as SchemaNotes from "./SchemaNotes.ts"
import * as TimeEntries from "./TimeEntries.ts"
import * as VersionEntries from "./VersionEntries.ts"

export interface Kind {
  readonly isMarked: (command: Uint8Array) => boolean
  /** Below this feature level, a machine gets the marked bytes as an ordinary command. */
  readonly firstLevel: number
  /** Says who may write the entry: only the leader, or also a client with an admin token. */
  readonly writer: "leader" | "admin"
  /** Entries of this kind concern only machines that have this member in their `NodeHooks`. */
  readonly hook: "clocks" | "versions"
  /** True if the commands after such an entry may have another schema than those before it. */
  readonly changesSchema: boolean
}

const kinds: Readonly<Record<string, Kind>> = {
  declaration: {
    isMarked: (command) => SchemaNotes.declared(command) !== undefined,
    firstLevel: 0,
    writer: "leader",
    hook: "versions",
    changesSchema: true
  },
  time: {
    isMarked: TimeEntries.isMarked,
    firstLevel: firstLevel.ownMachines,
    writer: "leader",
    hook: "clocks",
    changesSchema: false
  },
  version: {
    isMarked: VersionEntries.isMarked,
    firstLevel: firstLevel.machineVersions,
    writer: "leader",
    hook: "versions",
    changesSchema: true
  },
  agingOfKeys: {
    isMarked: KeyEntries.isAging,
    firstLevel: firstLevel.idempotencyKeys,
    writer: "leader",
    hook: "versions",
    changesSchema: false
  },
  handlers: {
    isMarked: HandlerEntries.isMarked,
    firstLevel: firstLevel.guardedHandlers,
    writer: "leader",
    hook: "versions",
    changesSchema: false
  },
  // Consumer entries need an admin token. If the right to write were enough, any writer could make
  // a consumer skip events, or register one that never runs, whose backlog would then block the
  // machine's commands.
  consumer: {
    isMarked: ConsumerEntries.isMarked,
    firstLevel: firstLevel.consumers,
    writer: "admin",
    hook: "versions",
    changesSchema: false
  }
}

const all = Object.values(kinds)

const findMarked = (command: Uint8Array): Kind | undefined => all.find(({ isMarked }) => isMarked(command))

/** Returns `undefined` for the command of a client. All marks begin with the byte 0. */
export const kindOf = (command: Uint8Array): Kind | undefined => command[0] === 0 ? findMarked(command) : undefined

/**
 * Returns true for entries that don't depend on the machine's schema, such as those with the time
 * or with a consumer's position.
 */
export const isBookkeeping = (command: Uint8Array): boolean => kindOf(command)?.changesSchema === false
