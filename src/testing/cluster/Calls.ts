/** Wraps the effects and streams of any service, without knowing the names of its members. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Marks from "../../services/composition/Marks.ts"
import * as Envelope from "../../services/machine/encoding/Envelope.ts"

interface Wrappers {
  readonly effect: <A, E>(call: Effect.Effect<A, E>) => Effect.Effect<A, E>
  readonly stream?: <A, E>(call: Stream.Stream<A, E>) => Stream.Stream<A, E>
}

const wrapped = (member: unknown, wrappers: Wrappers): unknown => {
  // Leave errors alone. Effect's tagged errors pass `Effect.isEffect`, but a method such as
  // `RaftNode.permit` returns one as a plain value, which wrapping would turn into an effect.
  if (member instanceof Error) return member
  if (Effect.isEffect(member)) return wrappers.effect(member as Effect.Effect<unknown>)
  if (Stream.isStream(member)) return wrappers.stream?.(member as Stream.Stream<unknown>) ?? member
  if (typeof member !== "function") return member
  const wrapper = (...args: Array<unknown>): unknown => wrapped(member(...args), wrappers)
  // A node's function that sends a request may have a variant attached, which takes the request and
  // the head of its envelope as separate arguments (`Envelope.apartOf`). Wrap that variant too, so
  // that callers use it in a test as they do on a real server.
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
