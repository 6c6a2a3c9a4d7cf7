/** The client of a typed machine: encodes requests, and decodes their replies. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import type * as Schema from "effect/Schema"
import type { StaleAnswer } from "../../options/Reads.ts"
import type { Access, LiveProtocol, Stale, StaleAccess, StaleTarget, Target } from "../../StateMachine.ts"
import { Malformed } from "../encoding/Reply.ts"
import * as Reply from "../encoding/Reply.ts"
import type { Codecs } from "../encoding/TypedForms.ts"
import { type Codec, codec, textProblem } from "../encoding/ValueCodec.ts"
import * as CheckedTarget from "../requests/CheckedTarget.ts"
import * as TypedSubscriptions from "../subscriptions/TypedSubscriptions.ts"
import * as Contract from "./Contract.ts"
import * as MachineSpans from "./MachineSpans.ts"

const unencodable = (problem: string): Malformed =>
  new Malformed({ message: `not applied: not a value of this state machine: ${problem}`, reason: "Unencodable" })

/** Encodes a command or a query. Returns the error of a value that can't be sent. */
const encodeRequest = <T>({ encode, encodeRequest }: Codec<T>, value: T): Uint8Array | Malformed => {
  try {
    const known = encodeRequest?.(value)
    if (known !== undefined) return known
    const bytes = encode(value)
    const problem = textProblem(value, bytes)
    return problem === undefined ? bytes : unencodable(problem)
  } catch (cause) {
    return unencodable(Reply.describe(cause))
  }
}

export const accessOver = <C, R, Q, A, E1, E2, E3>(
  { answer, command, query, result }: Codecs<C, R, Q, A>,
  { propose, read, readStale }: CheckedTarget.Channel<E1, E2, E3, unknown>,
  method: MachineSpans.Method
): Access<C, R, Q, A, E1, E2> & StaleAccess<Q, A, E3> => {
  const onResult = (reply: Uint8Array) => Reply.read(reply, result)
  const onAnswer = (reply: Uint8Array) => Reply.read(reply, answer)
  const onStaleAnswer = (stale: StaleAnswer) =>
    Effect.map(onAnswer(stale.answer), (value): Stale<A> => ({ ...stale, answer: value }))
  return {
    propose: method("propose", (value: C) => {
      const bytes = encodeRequest(command, value)
      return bytes instanceof Malformed ? Effect.fail(bytes) : propose(bytes, onResult)
    }),
    read: method("read", (value: Q, options) => {
      const bytes = encodeRequest(query, value)
      return bytes instanceof Malformed ? Effect.fail(bytes) : read(bytes, onAnswer, options)
    }),
    readStale: method("readStale", (value: Q, options) => {
      if (readStale === undefined) return Effect.die(new Error("this target has no stale reads"))
      const bytes = encodeRequest(query, value)
      return bytes instanceof Malformed ? Effect.fail(bytes) : Effect.flatMap(readStale(bytes, options), onStaleAnswer)
    })
  }
}

/**
 * Returns `on` for the newest version, whose types the caller states. Unlike `accessOver`, which
 * the store and the queues use, it has spans and subscriptions.
 */
export const accessTo = <C, R, Q, A, E>(versions: Contract.Versions): LiveProtocol<C, R, Q, A, E>["on"] => {
  const { codecs, schemas } = Arr.lastNonEmpty(versions) as Contract.Contract<C, R, Q, A>
  const event = schemas.event && codec(schemas.event as Schema.Codec<E, unknown>)
  const checking = CheckedTarget.make(Contract.versionSchemasOf(versions))
  return <E1, E2, E3>(target: Target<E1, E2> & Partial<StaleTarget<E3>>, machine?: string) => {
    const checked = checking(target, machine)
    return {
      ...accessOver(codecs, checked, MachineSpans.traced(machine)),
      ...TypedSubscriptions.make<Q, A, E, E2 | Malformed>({
        read: (query) => checked.read(query, Effect.succeed, { consistency: "follower" }),
        subscribe: (request) => checked.subscribe?.(request),
        encodeQuery: (query) => encodeRequest(codecs.query, query),
        answer: codecs.answer,
        event
      })
    }
  }
}
