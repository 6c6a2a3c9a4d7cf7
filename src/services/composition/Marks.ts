/**
 * Marks are hidden properties by which Titan recognizes its own functions, mostly to skip work. A
 * program may replace any function of a service, as in `{ ...machine, apply }`. The replacement has
 * no marks, so it is called in the ordinary way, with the same checks. No type shows a mark, which
 * makes them easy to overlook, so don't add further ones.
 */
import { propertiesOf } from "../../support/Properties.ts"

interface Mark {
  readonly has: (member: object) => boolean
  readonly get: (member: object) => unknown
  readonly set: (member: object, value: unknown) => void
}

/**
 * Creates a mark with a registered symbol, so that two copies of Titan in one program share it.
 * Never change the names of these marks.
 */
const registered = (name: string): Mark => {
  const key = Symbol.for(name)
  return {
    has: (member) => key in member,
    get: (member) => propertiesOf(member)[key],
    set: (member, value) => void Object.defineProperty(member, key, { value })
  }
}

/**
 * Marks a function that neither changes nor keeps a request. Such a function may get a view into a
 * buffer that requests share, while any other gets a copy.
 */
export const passesRequests: Mark = registered("titan/passesRequests")

/**
 * Links a function of a machine to that machine, so that a node can find the machine inside a
 * program's wrapper. The mark has a second use: `InnerMachine.ts` sends a test query through the
 * wrapper to see which machines it reaches, and collects those machines in this mark on the query.
 */
export const owner: Mark = registered("titan/InnerMachine")

/** Holds a variant of the function that runs without a fiber (`Eager.ts`). */
export const eagerForm: Mark = new WeakMap()

/** Holds a variant of a `query` that answers without a fiber (`PromptQueries.ts`). */
export const promptForm: Mark = new WeakMap()

/**
 * Holds a variant of a function that takes the version prefix (`Envelope.ts`) and the request as
 * two arguments, so that the caller needn't join them.
 */
export const apartForm: Mark = new WeakMap()

/** Holds a variant of a client's function that answers by a callback (`DirectCalls.ts`). */
export const directForm: Mark = new WeakMap()

/**
 * Copies marks from `inner` to its wrapper `outer`, which must change no bytes. By default it
 * leaves out the marks that hold a faster variant of `inner`, because a caller would run that
 * variant and bypass `outer`.
 */
export const copy = <F extends object>(
  inner: object,
  outer: F,
  marks: ReadonlyArray<Mark> = [passesRequests]
): F => {
  for (const mark of marks) if (mark.has(inner)) mark.set(outer, mark.get(inner))
  return outer
}

type Target = Partial<Record<"propose" | "read" | "readStale" | "subscribe", object | undefined>>

/** Sets `passesRequests` on the request functions of a node, or of one of Titan's clients. */
export const passingAll = <T extends Target>(target: T): T => {
  for (const send of [target.propose, target.read, target.readStale, target.subscribe]) {
    if (send) passesRequests.set(send, true)
  }
  return target
}
