/**
 * The marks by which Titan recognizes its own functions. A program may replace any function of a
 * service, as in `{ ...machine, apply }`, and the replacement has no marks. No type shows a mark,
 * so add no further one.
 */

interface Mark {
  readonly has: (member: object) => boolean
  readonly get: (member: object) => unknown
  readonly set: (member: object, value: unknown) => void
}

/** A program may load two copies of Titan, which share these marks. Never change their names. */
const registered = (name: string): Mark => {
  const key = Symbol.for(name)
  return {
    has: (member) => key in member,
    get: (member) => Reflect.get(Object(member), key),
    set: (member, value) => void Object.defineProperty(member, key, { value })
  }
}

/** Passes requests on unchanged. A program's function may pack them, and expects no envelope. */
export const passesRequests: Mark = registered("titan/passesRequests")

/** The `query` of a typed machine. A program's replacement may use other layouts. */
export const answersBySchemas: Mark = registered("titan/answersBySchemas")

/** The machine that a member belongs to, or those that a probe has reached (`InnerMachine.ts`). */
export const owner: Mark = registered("titan/InnerMachine")

/** The form of a function that needs no fiber (`Eager.ts`). */
export const eagerForm: Mark = new WeakMap()

/** The form of a `query` that needs no fiber (`PromptQueries.ts`). */
export const promptForm: Mark = new WeakMap()

/** The form of a node's function that takes a request apart from its envelope (`Envelope.ts`). */
export const apartForm: Mark = new WeakMap()

/**
 * Gives `outer`, which changes no bytes, marks of `inner`. The default leaves out the forms,
 * because their callers would skip `outer`.
 */
export const copy = <F extends object>(
  inner: object,
  outer: F,
  marks: ReadonlyArray<Mark> = [passesRequests, answersBySchemas]
): F => {
  for (const mark of marks) if (mark.has(inner)) mark.set(outer, mark.get(inner))
  return outer
}

type Target = Partial<Record<"propose" | "read" | "readStale" | "subscribe", object | undefined>>

/** Marks the functions of a node, or of a client whose connections can handle envelopes. */
export const passingAll = <T extends Target>(target: T): T => {
  for (const send of [target.propose, target.read, target.readStale, target.subscribe]) {
    if (send) passesRequests.set(send, true)
  }
  return target
}
