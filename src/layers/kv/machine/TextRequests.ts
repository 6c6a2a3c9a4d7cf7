/**
 * Executes the commands and queries of Titan 0.1.0's protocol, whose keys are text. As in that
 * version, lists order and measure keys by their UTF-16 code units, not by their bytes.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { copied, finish, type Steps } from "../../../services/scheduling/SlicedWork.ts"
import { firstLevel } from "../../../support/Features.ts"
import * as Protocol from "../fast-path/Protocol.ts"
import { ofFixedSize } from "../full-path/FixedText.ts"
import type { KeySet } from "../rights/KeySet.ts"
import { restrict } from "../rights/VisibleKeys.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import { copyReadable, type Found, type Readable } from "../store/Reads.ts"
import type { State } from "../store/State.ts"
import * as StoredValue from "../store/StoredValue.ts"
import { hasLongCharacter, inTextOrder } from "../store/TextOrder.ts"
import { write } from "../store/Transactions.ts"
import { shortQueryKeysMax, Visits } from "../store/Visits.ts"

const commandProblem = (command: Protocol.Command): string | undefined =>
  Protocol.keyProblem(command.key) ?? (command._tag === "Put" ? Protocol.valueProblem(command.value) : undefined)

/**
 * Executes the command of entry `index`. If its condition holds, the store's revision advances,
 * even if the command deletes a key that doesn't exist.
 */
export const apply = (state: State, command: Protocol.Command, index: LogIndex): Protocol.Result => {
  const problem = commandProblem(command)
  if (problem !== undefined) {
    return { _tag: "Invalid", message: state.level >= firstLevel.fixedSizeFailures ? ofFixedSize(problem) : problem }
  }
  const key = ByteKeys.ofText(command.key)
  const current = state.keys.get(key)
  const currentRevision = current === undefined ? 0 : StoredValue.revision(current)
  if (command.ifRevision !== undefined && command.ifRevision !== currentRevision) {
    return { _tag: "RevisionMismatch", revision: currentRevision }
  }
  if (command._tag === "Put") {
    write(state, key, current, command.value, index)
    return { _tag: "Written", revision: index }
  }
  if (current !== undefined) state.change(key, current, undefined, index)
  state.revision = index
  return { _tag: "Deleted", revision: index, deleted: current !== undefined }
}

const read = (stored: StoredValue.StoredValue) => ({
  value: StoredValue.value(stored),
  revision: StoredValue.revision(stored),
  version: StoredValue.version(stored)
})

type List = Extract<Protocol.Query, { readonly _tag: "List" }>

/** The part of the state that lists use. */
interface Listed extends Pick<Readable, "keys" | "revision" | "pace"> {
  readonly hasOnlyAscii: boolean
  readonly hasLongCharacters: boolean
}

const toListed = ({ hasLongCharacters, hasOnlyAscii }: State, { keys, pace, revision }: Readable): Listed => ({
  keys,
  revision,
  pace,
  hasLongCharacters,
  hasOnlyAscii
})

/**
 * Returns the keys that follow the query's `after`, ordered as text. The result can go on past the
 * keys with the query's `prefix`, so the caller must stop there.
 */
const following = ({ hasLongCharacters, keys }: Listed, { after, prefix }: List): Iterable<Found> => {
  const from = ByteKeys.ofText(prefix)
  const last = after === undefined || after < prefix ? undefined : ByteKeys.ofText(after)
  if (last !== undefined && !last.startsWith(from)) return []
  return hasLongCharacters || (last !== undefined && hasLongCharacter(last))
    ? inTextOrder(keys, from, last)
    : keys.entries(last === undefined ? from : `${last}\0`)
}

/**
 * The cost of skipping a key that is not valid UTF-8, in the units by which `Pace` decides when to
 * yield.
 */
const otherKeyUnits = 4

/**
 * Answers a list query. Gives up and returns `undefined` if it has to skip more than `keysMax` keys
 * that are not valid UTF-8.
 */
function* listed(state: Listed, query: List, keysMax: number): Steps<Protocol.Answer | undefined> {
  const itemsMax = Math.min(Math.max(query.limit, 1), Protocol.listLimitMax)
  const prefix = ByteKeys.ofText(query.prefix)
  const items: Array<Protocol.Item> = []
  const others = new Visits(keysMax)
  let bytes = 0
  let more = false
  for (const [key, stored] of following(state, query)) {
    if (!key.startsWith(prefix)) break
    const text = state.hasOnlyAscii ? key : ByteKeys.toText(key)
    if (text === undefined) {
      // The answer can hold only text keys, so skip this one.
      if (!others.take(1)) return undefined
      if (state.pace.isDue(otherKeyUnits)) yield
      continue
    }
    bytes += text.length + StoredValue.valueBytes(stored)
    more = items.length === itemsMax || (items.length > 0 && bytes > Protocol.listBytesMax)
    if (more) break
    items.push({ key: text, ...read(stored) })
  }
  return { _tag: "Listed", items, revision: state.revision, more }
}

/**
 * Lists keys. If that means skipping many keys that are not text, it starts again on a copy of the
 * state, so that the node can apply commands meanwhile.
 */
export function* list(state: State, query: List, visible?: KeySet): Steps<Protocol.Answer> {
  const short = yield* listed(toListed(state, restrict(state, visible)), query, shortQueryKeysMax)
  if (short !== undefined) return short
  const copy = yield* copied(() => toListed(state, restrict(copyReadable(state), visible)))
  return (yield* listed(copy, query, Infinity)) ?? { _tag: "Listed", items: [], revision: copy.revision, more: false }
}

/** Builds the answer to a get. `found` is the key's stored value, or `undefined` if it has none. */
export const toAnswer = ({ revision }: State, found: StoredValue.StoredValue | undefined): Protocol.Answer =>
  found === undefined ? { _tag: "Missing", revision } : { _tag: "Found", ...read(found) }

export const respond = (state: State, query: Protocol.Query): Protocol.Answer =>
  query._tag === "List"
    ? finish(list(state, query))
    : toAnswer(state, state.keys.get(ByteKeys.ofText(query.key)))
