/** Wraps every call of a service, whichever members it has. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Marks from "../../services/composition/Marks.ts"
import * as Envelope from "../../services/machine/encoding/Envelope.ts"

interface Wrappers {
  readonly effect: <A, E>(call: Effect.Effect<A, E>) => Effect.Effect<A, E>
  readonly stream?: <A, E>(call: Stream.Stream<A, E>) => Stream.Stream<A, E>
}

const wrapped = (member: unknown, wrappers: Wrappers): unknown => {
  // Errors can be effects too. But a node's `permit` method returns an error as a plain value, so
  // errors must not be wrapped like effects.
  if (member instanceof Error) return member
  if (Effect.isEffect(member)) return wrappers.effect(member as Effect.Effect<unknown>)
  if (Stream.isStream(member)) return wrappers.stream?.(member as Stream.Stream<unknown>) ?? member
  if (typeof member !== "function") return member
  const wrapper = (...args: Array<unknown>): unknown => wrapped(member(...args), wrappers)
  // A sending function may have a second form, which takes the parts of a typed call as separate
  // arguments (`Envelope.apartOf`). Wrap that form too, so that typed calls reach the node the same
  // way as on a real server.
  const apart = Envelope.apartOf(member as Envelope.SendBytes<unknown>)
  if (apart !== undefined) {
    Envelope.takeApart(wrapper as Envelope.SendBytes<unknown>, (...args) => wrappers.effect(apart(...args)))
  }
  return Marks.copy(member, wrapper)
}

/**
 * Returns a copy of `service` in which `wrappers` wrap each effect and stream, including those that
 * the service's functions return.
 */
export const aroundCalls = <S extends object>(service: S, wrappers: Wrappers): S => ({
  ...service,
  ...Object.fromEntries(Object.entries(service).map(([name, member]) => [name, wrapped(member, wrappers)]))
})

/** Calls `count` with 1 when the call begins, and with -1 when it ends in any way. */
export const counted = <A, E>(call: Effect.Effect<A, E>, count: (more: number) => void): Effect.Effect<A, E> =>
  Effect.suspend(() => {
    let hasBegun = false
    const begun = Effect.suspend(() => {
      hasBegun = true
      count(1)
      return call
    })
    return Effect.onExitPrimitive(begun, () => void (hasBegun && count(-1)))
  })
