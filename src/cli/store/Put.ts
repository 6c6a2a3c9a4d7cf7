import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import { valueBytesMax, valueProblem } from "../../layers/kv/model/Limits.ts"
import * as Client from "../Client.ts"
import { usageError } from "../ExitCodes.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as LeaseId from "./LeaseId.ts"

const stdinBytes = Effect.gen(function*() {
  const { stdin } = yield* Stdio.Stdio
  let size = 0
  // Stops reading one chunk after the size limit, which is enough to refuse the value.
  const chunks = yield* stdin.pipe(
    Stream.takeUntil((chunk) => (size += chunk.length) > valueBytesMax),
    Stream.runCollect,
    Effect.orDie
  )
  return new Uint8Array(Buffer.concat([...chunks]))
})

export const command = Command.make("put", {
  key: Argument.String("KEY"),
  value: Argument.String("VALUE").pipe(Argument.withDescription("The value as text; - reads bytes from stdin")),
  ifRevision: Client.ifRevision,
  lease: PlainFlag.optionalText("lease", "Delete the key when this lease ends; titan lease grant prints its id"),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const key = yield* Client.validKey(flags.key)
    const condition = yield* Client.condition(flags.ifRevision)
    const lease = Option.isNone(flags.lease) ? {} : { lease: yield* LeaseId.parse("--lease", flags.lease.value) }
    const odd = Client.argumentProblem(flags.value)
    if (odd !== undefined) return yield* usageError(`the value ${odd}; use - as the value to read any bytes from stdin`)
    const value = flags.value === "-" ? yield* stdinBytes : new TextEncoder().encode(flags.value)
    const problem = valueProblem(value)
    if (problem !== undefined) return yield* usageError(problem)
    const { revision } = yield* Client.write(flags, (store) => store.put(key, value, { ...condition, ...lease }))
    yield* Client.print(flags, { revision }, `revision ${revision}`)
  })).pipe(
    Command.withDescription("Write a value and print its revision"),
    Command.withExamples([
      { command: "titan put greeting hello", description: "Write text" },
      { command: "titan put photo - < photo.jpg", description: "Write the bytes of a file" },
      {
        command: "titan put lock me --if-revision 0",
        description: "Only if the key does not exist: exit code 3 if it does"
      }
    ])
  )
