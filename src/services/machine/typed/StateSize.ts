/** Estimates the memory of an immutable state, in slices. The sizes are those of a 64-bit V8. */
import * as Effect from "effect/Effect"
import * as SlicedWork from "../../scheduling/SlicedWork.ts"
import type { MemoryUser } from "../interface/MemoryUse.ts"

const slotBytes = 8
const headerBytes = 24
const collectionBytes = 48
/** The memory of a Map, a Set or a byte array without its content. */
const tableBytes = 184
const entryBytes = 32

/** An object with more properties is a hash table, whose keys it shares with no other object. */
const sharedKeysMax = 32

/** A longer key is data, such as an id. */
const fieldNameMax = 20

/** A deeper value may have a cycle. */
const treeDepthMax = 100

/** A Set holds at most twice as many. */
const setSizeMax = 1 << 23

const wideCharacter = /[\u0100-\uffff]/

const primitiveBytes = (value: unknown): number => {
  if (typeof value === "string") return headerBytes + value.length * (wideCharacter.test(value) ? 2 : 1)
  if (typeof value === "number") return (value | 0) === value ? 0 : 2 * slotBytes
  return typeof value === "bigint" ? headerBytes : 0
}

function* propertiesOf(value: object, keys: ReadonlyArray<string>): Generator<unknown> {
  for (const key of keys) {
    if (keys.length > sharedKeysMax || key.length > fieldNameMax) yield key
    // Runs no getter of the program.
    yield Object.getOwnPropertyDescriptor(value, key)?.value
  }
}

/** Returns the bytes of an object itself, and adds its content to `open`. */
const enter = (value: object, open: Array<Iterator<unknown>>): number => {
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return tableBytes + value.byteLength
  if (Array.isArray(value)) {
    open.push(value.values())
    return collectionBytes
  }
  if (value instanceof Map || value instanceof Set) {
    open.push(value.values())
    if (value instanceof Map) open.push(value.keys())
    return tableBytes + value.size * entryBytes
  }
  const keys = Object.keys(value)
  open.push(propertiesOf(value, keys))
  return collectionBytes + (keys.length > sharedKeysMax ? keys.length * entryBytes : 0)
}

const isRepeated = (value: object, seen: Array<Set<object>>): boolean => {
  if (seen.some((set) => set.has(value))) return true
  if (seen[0]?.add(value).size === setSizeMax) seen.unshift(new Set())
  return false
}

/**
 * Counts a shared value at each of its places, because a snapshot restores it as copies. Only in a
 * state that may have a cycle, each object counts once.
 */
export function* bytesOf(state: unknown, seen?: Array<Set<object>>): SlicedWork.Steps<number> {
  const pace = new SlicedWork.Pace()
  const open: Array<Iterator<unknown>> = [[state].values()]
  let bytes = 0
  for (let last = open.at(-1); last !== undefined; last = open.at(-1)) {
    if (seen === undefined && open.length > treeDepthMax) return yield* bytesOf(state, [new Set()])
    const { done, value } = last.next()
    if (done === true) open.pop()
    else if (typeof value !== "object" || value === null) bytes += slotBytes + primitiveBytes(value)
    else bytes += slotBytes + (seen !== undefined && isRepeated(value, seen) ? 0 : enter(value, open))
    if (pace.isDue()) yield
  }
  return bytes
}

/** Returns the size of a machine's present state and its timers, for the node. */
export const userOf = (present: () => unknown, timerBytes: () => number): MemoryUser => {
  let bytes = 0
  let weighed: WeakRef<object> | undefined
  return {
    bytes: () => bytes + timerBytes(),
    weigh: Effect.gen(function*() {
      const state = present()
      if (weighed?.deref() === Object(state)) return
      // A proxy in the state may throw, which must not stop the server.
      bytes = yield* Effect.catchDefect(SlicedWork.run(bytesOf(state)), () => Effect.succeed(bytes))
      weighed = new WeakRef(Object(state))
    })
  }
}
