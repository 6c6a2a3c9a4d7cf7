/**
 * Shows the commands, the results and the state of a machine that `make` has made as JSON, as their
 * schemas encode them.
 */
import * as Schema from "effect/Schema"
import { understood } from "../encoding/Reply.ts"
import * as TimeEntries from "../encoding/TimeEntries.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import type { Inspection } from "../interface/Extensions.ts"

/** Returns a function that encodes values. It makes the encoder at the first call. */
const encoding = <T>(schema: Schema.Codec<T, unknown>): (value: T) => unknown => {
  let encode: ((value: T) => unknown) | undefined
  return (value) => (encode ??= Schema.encodeSync(Schema.toCodecJson(schema)))(value)
}

export const make = <S, R, C>(
  schemas: {
    readonly command: Schema.Codec<C, unknown>
    readonly result: Schema.Codec<R, unknown>
    readonly state: Schema.Codec<S, unknown>
  },
  codecs: { readonly command: Codec<C>; readonly result: Codec<R> },
  held: { readonly state: S }
): Inspection => {
  const ofCommand = encoding(schemas.command)
  const ofResult = encoding(schemas.result)
  const ofState = encoding(schemas.state)
  return {
    command: (bytes) => {
      const timeMs = TimeEntries.decode(bytes)
      return timeMs === undefined ? ofCommand(codecs.command.decode(bytes)) : { timeMs }
    },
    result: (reply) => reply[0] === understood ? ofResult(codecs.result.decode(reply.subarray(1))) : undefined,
    state: () => {
      const { state } = held
      return () => ofState(state)
    }
  }
}
