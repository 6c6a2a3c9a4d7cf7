/**
 * Checks that all users of a semaphore or a barrier agree on its *size*: the number of permits or
 * parties. The size is part of each user's key, so a program can see whether another program uses a
 * different size.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Service } from "../../layers/kv/KeyValueClient.ts"
import * as ErrorIdentity from "../../services/errors/ErrorIdentity.ts"
import type { RequestError } from "./RequestError.ts"
import { areMissing } from "./WaitQueue.ts"

/**
 * Other programs are using this semaphore or barrier with a different number of permits or parties.
 * Nothing was done.
 *
 * @category errors
 * @since 0.2.0
 */
export class SizeMismatch extends Schema.TaggedError<SizeMismatch>()("SizeMismatch", {
  name: Schema.String,
  /** The number that this program gives. */
  size: Schema.Int,
  /** The number that others use. */
  inUse: Schema.Int,
  outcome: Schema.tag("not-applied")
}) {
  override get message(): string {
    return `not applied: other programs use ${
      JSON.stringify(this.name)
    } with ${this.inUse} instead of ${this.size}; give the same number everywhere, or choose another name`
  }
}

ErrorIdentity.share({ SizeMismatch })

export const sizeProblem = (what: string, given: unknown, max: number): string | undefined =>
  Number.isSafeInteger(given) && Number(given) >= 1 && Number(given) <= max
    ? undefined
    : `${what} must be a whole number from 1 to ${max}`

/**
 * Returns the two key ranges below the prefix `all` that hold the keys of all other sizes: the
 * range before `SIZE/`, and the range after it. The second range begins at `SIZE0`, because `0` is
 * the character after `/`. It ends at `:`, the character after `9`, because every size begins with
 * a digit.
 */
const others = (all: string, size: number) =>
  [{ from: all, to: `${all}${size}/` }, { from: `${all}${size}0`, to: `${all}:` }] as const

export const sizeConditions = (all: string, size: number) => others(all, size).map(areMissing)

/** Returns the key of a user that has given a different size, if there is one. */
const otherKey = Effect.fnUntraced(function*(store: Service, all: string, size: number) {
  for (const range of others(all, size)) {
    const { items: [found] } = yield* store.range(range, { limit: 1, keysOnly: true })
    if (found !== undefined) return found.key
  }
  return undefined
})

/** Returns whether others use another size. */
export const hasOtherSize = (store: Service, all: string, size: number): Effect.Effect<boolean, RequestError> =>
  Effect.map(otherKey(store, all, size), (key) => key !== undefined)

/** Fails if others use another size. */
export const checkSize = Effect.fnUntraced(function*(
  store: Service,
  { all, name, size }: { readonly all: string; readonly name: string; readonly size: number }
): Effect.fn.Return<void, SizeMismatch | RequestError> {
  const key = yield* otherKey(store, all, size)
  if (key !== undefined) {
    return yield* new SizeMismatch({ name, size, inUse: Number.parseInt(key.slice(all.length), 10) })
  }
})
