/**
 * `titan machine call MACHINE PROCEDURE [JSON]`: calls a procedure of a user-defined state machine.
 * A procedure is either a command, which may change the state, or a query.
 */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { MachineList, machinesPath } from "../../server/api/MachinesApi.ts"
import { prefixes, safeRepeat } from "../../services/errors/OutcomePrefix.ts"
import * as JsonText from "../../services/text/JsonText.ts"
import { visible } from "../../services/text/VisibleText.ts"
import { propertiesOf } from "../../support/Properties.ts"
import * as Client from "../Client.ts"
import type { FailedAttempt } from "../data/AnyServer.ts"
import { CommandFailed, failed, notMet, usageError } from "../ExitCodes.ts"
import * as InputFile from "../text/InputFile.ts"
import * as MachineRequests from "./MachineRequests.ts"

interface Flags extends Client.Flags {
  readonly machine: string
  readonly procedure: string
  readonly payload: Option.Option<string>
  readonly file: Option.Option<string>
}

const readText = Effect.fnUntraced(function*({ file, payload }: Flags) {
  if (Option.isSome(file) && Option.isSome(payload)) return yield* usageError("give either JSON or --file")
  const given = Option.getOrElse(payload, () => "{}")
  if (Option.isNone(file) && given !== "-") {
    const problem = Client.argumentProblem(given)
    return problem === undefined ? given : yield* usageError(`the payload ${problem}; use --file`)
  }
  return yield* InputFile.readText(Option.getOrElse(file, () => given), "the payload as JSON")
})

/**
 * Returns the payload's text if it is valid JSON. An error names only the position, because the
 * parser's own message would quote values, which may be secret.
 */
const readPayload = Effect.fnUntraced(function*(flags: Flags) {
  const text = yield* readText(flags)
  const parsed = JsonText.parse(text)
  if (Result.isSuccess(parsed)) return text
  const place = / \(line \d+ column \d+\)$/.exec(parsed.failure)?.[0] ?? ""
  const advice = Option.contains(flags.payload, text)
    ? `write it like '{"item":"lamp"}', with quotes against the shell, or use --file`
    : `it must be one object like {"item":"lamp"}, without comments or trailing commas`
  const problem = parsed.failure.startsWith("not valid JSON")
    ? `not valid JSON${place}; ${advice}`
    : visible(parsed.failure)
  return yield* usageError(`the payload: ${problem}`)
})

const unknown = (reason: string): CommandFailed =>
  new CommandFailed({
    exitCode: failed,
    message: prefixes.unknown + visible(reason),
    tag: "OutcomeUnknown",
    outcome: "unknown"
  })

const unconfirmed = (reason: string): CommandFailed =>
  unknown(`the command may have been applied, or may still be (${reason}); ${safeRepeat}`)

const isReply = ({ isTyped, json, status }: MachineRequests.Answer): boolean =>
  json !== undefined && (status === 200 || isTyped)

/** Sends a command. It lets the caller try another server only if the command was not applied. */
const sendCommand = Effect.fnUntraced(function*(server: MachineRequests.Server, path: string, payload: string) {
  const answer = yield* Effect.mapError(
    MachineRequests.send(server, path, payload),
    (error) => error.obstacle === "NotListening" ? MachineRequests.toAttempt(error) : unconfirmed(error.reason)
  )
  const { message, outcome } = propertiesOf(answer.json)
  if (isReply(answer) || outcome === "not-applied") return answer
  return yield* outcome === "unknown" && typeof message === "string"
    ? unknown(message)
    : unconfirmed(`the server answered ${answer.status}`)
})

const call = Effect.fnUntraced(function*(flags: Flags) {
  const { machine, procedure } = flags
  const path = yield* MachineRequests.pathOf(machine, procedure)
  const payload = yield* readPayload(flags)
  let isQuery = false
  // Fetch the list of machines first, for two reasons. The list tells whether the procedure is a
  // query, which is safe to repeat. And if the server is dead, this harmless request fails instead
  // of the command, whose outcome would then be unknown.
  const ask = Effect.fnUntraced(function*(
    server: MachineRequests.Server
  ): Effect.fn.Return<MachineRequests.Answer, CommandFailed | FailedAttempt> {
    const { machines } = yield* MachineRequests.get(server, machinesPath, MachineList)
    isQuery = machines.some(({ name, queries }) => name === machine && queries.includes(procedure))
    const answer = yield* isQuery
      ? Effect.mapError(MachineRequests.send(server, path, payload), MachineRequests.toAttempt)
      : sendCommand(server, path, payload)
    return isReply(answer) ? answer : yield* MachineRequests.refusalOf(answer)
  })
  const withOutcome = (error: CommandFailed): CommandFailed =>
    isQuery || error.outcome !== undefined
      ? error
      : new CommandFailed({ ...error, message: prefixes["not-applied"] + error.message, outcome: "not-applied" })
  const { isTyped, json } = yield* Effect.mapError(MachineRequests.askAny(flags, ask), withOutcome)
  yield* Client.print(flags, json, JSON.stringify(json, undefined, 2).split("\n").map(visible).join("\n"))
  if (!isTyped) return
  const message = `${visible(procedure)} has failed with its own error, which is on standard output`
  return yield* new CommandFailed({ exitCode: notMet, message, tag: "ProcedureFailed" })
})

export const command = Command.make("call", {
  machine: Argument.String("MACHINE").pipe(Argument.withDescription("Name of the machine")),
  procedure: Argument.String("PROCEDURE").pipe(Argument.withDescription("Name of a command or a query")),
  payload: Argument.String("JSON").pipe(
    Argument.optional,
    Argument.withDescription("The payload, or - for standard input; default {}")
  ),
  file: Flag.String("file").pipe(Flag.optional, Flag.withDescription("Read the payload from this file")),
  ...Client.flags
}, call).pipe(
  Command.withDescription(
    "Call a procedure, and print its result or its own error as JSON. Exit code 3: its own error, or no such machine or procedure"
  )
)
