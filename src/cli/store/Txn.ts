/** `titan txn`: runs a transaction from a file or from standard input. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as TxnFormat from "../../server/api/store/TxnFormat.ts"
import * as JsonText from "../../services/text/JsonText.ts"
import * as Client from "../Client.ts"
import { CommandFailed, notMet, usageError } from "../ExitCodes.ts"
import * as InputFile from "../text/InputFile.ts"
import * as TxnResults from "./TxnResults.ts"

const read = Effect.fnUntraced(function*(file: string) {
  const text = yield* InputFile.readText(file, "a transaction as JSON")
  const name = InputFile.describeFile(file)
  if (text.trim() === "") return yield* usageError(`${name} is empty; expected a transaction as JSON`)
  const parsed = Result.flatMap(JsonText.parse(text), TxnFormat.parse)
  return yield* Effect.mapError(Effect.fromResult(parsed), (problem) => usageError(`${name}: ${problem}`))
})

export const command = Command.make("txn", {
  file: Argument.String("FILE").pipe(
    Argument.withDefault("-"),
    Argument.withDescription("File with the transaction as JSON; default: standard input")
  ),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const txn = yield* read(flags.file)
    const { results, revision, succeeded } = yield* Client.write(flags, (store) => store.txn(txn))
    yield* Client.print(flags, { succeeded, revision, results }, TxnResults.text(revision, results))
    if (!succeeded) {
      return yield* new CommandFailed({
        exitCode: notMet,
        message: "a condition in compare does not hold, so the operations in else ran instead of those in then",
        tag: "ConditionNotMet"
      })
    }
  })).pipe(
    Command.withDescription(
      "Run a transaction: if all conditions hold, the operations in \"then\" take effect together, otherwise those in \"else\". " +
        "docs/reference/http.md describes the format. Exit code 3: a condition does not hold"
    ),
    Command.withExamples([{
      command:
        `echo '{"compare":[{"key":"a","revision":7}],"then":[{"put":{"key":"a","text":"new"}},{"delete":{"key":"b"}}]}' | titan txn`,
      description: "Change a and delete b together, if a still has revision 7"
    }])
  )
