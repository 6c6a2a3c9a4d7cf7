/**
 * Converts the commands, the results and the state of a machine from `StateMachine.make` to JSON
 * for display. It uses the encoded side of their schemas.
 */
import { memoize } from "effect/Function"
import * as Schema from "effect/Schema"
import * as ConsumerEntries from "../encoding/ConsumerEntries.ts"
import * as HandlerEntries from "../encoding/HandlerEntries.ts"
import * as KeyEntries from "../encoding/KeyEntries.ts"
import { understood } from "../encoding/Reply.ts"
import * as TimeEntries from "../encoding/TimeEntries.ts"
import type { Inspection } from "../interface/Extensions.ts"
import type { Definition } from "./Definition.ts"

const encoderOf = memoize((schema: Schema.Codec<unknown, unknown>) => Schema.encodeSync(Schema.toCodecJson(schema)))

export const make = ({ codecs, schemas }: Definition, held: { readonly state: unknown }): Inspection => ({
  command: (bytes) => {
    const timeMs = TimeEntries.decode(bytes)
    if (timeMs !== undefined) return { timeMs }
    const keyRecord = KeyEntries.recordIn(bytes)
    if (keyRecord !== undefined) return { keyRecord }
    if (HandlerEntries.isMarked(bytes)) return { handlers: HandlerEntries.decode(bytes) }
    if (KeyEntries.isAging(bytes)) return { keysAgeByMs: KeyEntries.elapsedIn(bytes) }
    if (ConsumerEntries.isMarked(bytes)) return { consumer: ConsumerEntries.decode(bytes) }
    return encoderOf(schemas.command)(codecs.command.decode(bytes))
  },
  result: (reply) =>
    reply[0] === understood ? encoderOf(schemas.result)(codecs.result.decode(reply.subarray(1))) : undefined,
  state: () => {
    const { state } = held
    return () => encoderOf(schemas.state)(state)
  }
})
