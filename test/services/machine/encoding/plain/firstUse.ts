/**
 * Uses a codec in a new process, and prints the results. With the argument `guarded`, it does so
 * while a handler's globals are in force.
 */
import * as Schema from "effect/Schema"
import { replyCodec } from "../../../../../src/services/machine/encoding/ValueCodec.ts"
import { guarding } from "../../../../../src/services/machine/guards/HandlerGlobals.ts"

let generated = 0
globalThis.Function = new Proxy(Function, {
  construct: (target, given) => {
    generated++
    return Reflect.construct(target, given)
  }
})

const { decode, encode, encodeReply } = replyCodec(Schema.TaggedUnion({ Pay: { to: Schema.String, at: Schema.Date } }))
const value = { _tag: "Pay", to: "é", at: new Date(5) } as const

/** Returns the different results of `count` round trips. */
const roundTrips = (count: number): ReadonlyArray<string> => [
  ...new Set(Array.from({ length: count }, () => encode(value)).map((bytes) => JSON.stringify([bytes, decode(bytes)])))
]

const early = roundTrips(40)
const generatedEarly = generated
const later = process.argv[2] === "guarded" ? guarding(1000, () => roundTrips(200)) : roundTrips(200)
const results = [...new Set([...early, ...later, ...roundTrips(1)])]
process.stdout.write(JSON.stringify({ results, generatedEarly, isGenerated: encodeReply?.(value) !== undefined }))
