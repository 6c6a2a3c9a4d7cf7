/** Estimates how a command changes the sizes of keys, before it is in the log. */
import * as Protocol from "../fast-path/Protocol.ts"
import { codecs, decoded, extensionKind, isNew, type StoreCommand } from "../full-path/Messages.ts"
import type { Operation } from "../full-path/Operations.ts"
import { allMarks } from "../ReservedPrefixes.ts"
import { unwrap } from "../rights/Scope.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import { sizeOf, storedSize } from "../store/PartSizes.ts"
import type { State } from "../store/State.ts"

/** The sizes of a key before and after a command. 0 stands for a key that doesn't exist. */
export interface Change {
  readonly key: ByteKey
  readonly before: number
  readonly after: number
  /**
   * Set if the key holds the result of a child job in a flow (a tree of jobs, in which a parent
   * waits for its children). `missing` is the number of results that the parent still lacks,
   * including this one. `isOldest` is true if the job belongs to the oldest flow that waits in the
   * parent's queue.
   */
  readonly flow?: { readonly missing: number; readonly isOldest: boolean }
}

/** The branches of a transaction. Either may run. */
interface Branches {
  readonly branches: ReadonlyArray<Changes>
}

export type Changes = ReadonlyArray<Change | Branches>

export const growthOf = ({ after, before }: Change): number => after - before

export const flatten = (changes: Changes): ReadonlyArray<Change> =>
  changes.flatMap((one) => "branches" in one ? one.branches.flatMap(flatten) : one)

/**
 * Sums `bytesOf` over the changes. Of a transaction's branches, only the one with the largest sum
 * counts. The result is at least 0.
 */
export const most = (changes: Changes, bytesOf: (change: Change) => number): number => {
  const ofOne = (one: Change | Branches): number =>
    "branches" in one ? Math.max(...one.branches.map((branch) => most(branch, bytesOf))) : bytesOf(one)
  return Math.max(0, changes.reduce((sum, one) => sum + ofOne(one), 0))
}

/**
 * Returns how the operations change the sizes of keys. If several operations change one key, even
 * in different branches, only the first has the key's present size as `before`, so that this size
 * is not subtracted twice.
 */
const changesOf = (
  state: State,
  extension: ExtensionGrowth,
  operations: ReadonlyArray<Operation>,
  seen = new Set<ByteKey>()
): Changes =>
  operations.flatMap((operation): Changes => {
    if (operation._tag === "Txn") {
      return [{ branches: [operation.then, operation.else].map((branch) => changesOf(state, extension, branch, seen)) }]
    }
    if (operation._tag === "Get" || (operation._tag === "Put" ? !operation.value : operation.keys.to)) return []
    const [bytes, value] = operation._tag === "Put" ? [operation.key, operation.value] : [operation.keys.from]
    const key = ByteKeys.ofBytes(bytes)
    const before = seen.has(key) ? 0 : storedSize(key, state.keys.get(key))
    seen.add(key)
    const change = { key, before, after: value === undefined ? 0 : sizeOf(key, value.length) }
    return value === undefined ? [change] : [change, ...extension.growthOfPut(state, key, value.length)]
  })

const oldPut = (bytes: Uint8Array): ReadonlyArray<Operation> => {
  try {
    const command = Protocol.decodeCommand(bytes)
    if (command._tag !== "Put") return []
    return [{ _tag: "Put", key: ByteKeys.toBytes(ByteKeys.ofText(command.key)), value: command.value }]
  } catch {
    return []
  }
}

const changesOfCommand = (state: State, extension: ExtensionGrowth, command: StoreCommand | undefined): Changes => {
  if (command?._tag !== "Write" && command?._tag !== "WriteAsEtcd") return []
  const { operation } = command
  // Only one branch runs, so each gets its own `seen` set, and both may count the same key's
  // present size as freed.
  return operation._tag === "Txn"
    ? [{ branches: [operation.then, operation.else].map((branch) => changesOf(state, extension, branch)) }]
    : changesOf(state, extension, [operation])
}

const isNewMark = ({ after, before, key }: Change): boolean => after > before && key.startsWith(allMarks)

export interface Growth {
  readonly changes: Changes
  readonly isLease?: boolean
  /** True if a queue worker sent the command to report its work, such as the results of jobs. */
  readonly isWork?: boolean
  /** If the command grants a lease to an access token with limited rights: that token's name. */
  readonly leaseOwner?: string | undefined
  /**
   * The name of a token with limited rights, if that token's command adds a mark to a lease. A mark
   * is a key that a client writes when it stops waiting for a lock, so that its request for the
   * lock fails if that request still arrives.
   */
  readonly markOwner?: string | undefined
}

export interface ExtensionGrowth {
  readonly growthOf: (state: State, command: Uint8Array) => Growth
  /** Returns the changes of other keys that the extension will make because this key is put. */
  readonly growthOfPut: (state: State, key: ByteKey, valueBytes: number) => ReadonlyArray<Change>
}

/**
 * Estimates how a command would change the sizes of keys in the present state. Deletes of ranges
 * are not counted.
 */
export const estimate = (state: State, given: Uint8Array, extension: ExtensionGrowth): Growth => {
  if (!isNew(given)) return { changes: changesOf(state, extension, oldPut(given)) }
  const { bytes, scope } = unwrap(given)
  if (bytes[0] === extensionKind) return extension.growthOf(state, bytes)
  const outer = decoded(codecs.command, bytes)
  const command = outer?._tag === "InTimeline" ? outer.command : outer
  const changes = changesOfCommand(state, extension, command)
  if (command?._tag === "GrantLease") return { changes, isLease: true, leaseOwner: scope?.owner }
  return { changes, markOwner: scope !== undefined && flatten(changes).some(isNewMark) ? scope.owner : undefined }
}
