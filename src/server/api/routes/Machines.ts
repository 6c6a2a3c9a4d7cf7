/**
 * `/v1/machines`: describes and calls the procedures (commands and queries) of a program's state
 * machines. A server loads this module at the first such request.
 */
import * as Effect from "effect/Effect"
import { memoize } from "effect/Function"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as RequestBody from "../../../layers/http/RequestBody.ts"
import { passingAll } from "../../../services/composition/Marks.ts"
import * as ErrorResponse from "../../../services/errors/ErrorResponse.ts"
import { withoutOutcome } from "../../../services/errors/OutcomePrefix.ts"
import { OutcomeUnknown } from "../../../services/errors/RaftErrors.ts"
import * as DropEntries from "../../../services/machine/encoding/DropEntries.ts"
import { type Malformed, understood } from "../../../services/machine/encoding/Reply.ts"
import type { AnyReply, AnyRequest } from "../../../services/procedures/Procedures.ts"
import * as Errors from "../Errors.ts"
import * as JsonBody from "../JsonBody.ts"
import { payloadBytesMax } from "../Limits.ts"
import { lacks } from "../machines/ProcedureJson.ts"
import type { Callable, Caller, Running } from "../machines/RunningMachines.ts"
import * as RunningMachines from "../machines/RunningMachines.ts"
import { failureHeader, failureStatus, type MachineDescription, type MachineList } from "../MachinesApi.ts"
import {
  bad,
  type Mode,
  type Node,
  parseSession,
  read,
  type SessionHeaders,
  type Staleness,
  type Target,
  write
} from "../RequestOptions.ts"
import type { Answer, Request } from "../Responses.ts"
import { describeSchemaError } from "../SchemaProblem.ts"

export interface Asked {
  readonly request: Request
  readonly params: { readonly name: string; readonly procedure: string }
  readonly query: Mode
  readonly headers: SessionHeaders
}

export const list = (caller: Caller): typeof MachineList.Type => ({
  machines: RunningMachines.list(caller).map(({ name, procedures, version }) => {
    const names = (kind: Callable["kind"]) => procedures.filter((one) => one.kind === kind).map((one) => one.name)
    return { name, version, commands: names("command"), queries: names("query") }
  })
})

export const describe = (caller: Caller, machine: string) =>
  Effect.map(RunningMachines.find(caller, machine), ({ procedures, version }): typeof MachineDescription.Type => ({
    name: machine,
    version,
    procedures: procedures.map(({ describe, hasKey, kind, name, role }) => ({
      name,
      kind,
      role,
      hasKey,
      ...describe()
    }))
  }))

export const drop = Effect.fnUntraced(function*({ hosted }: Caller, node: Node, machine: string) {
  const isAlone = hosted.some((one) => one.name === "" && one.machine.nodeHooks?.hasFixedRules !== true)
  if (isAlone) return yield* bad(DropEntries.runsAlone)
  const reply = yield* node.propose(DropEntries.encode(machine))
  return { revision: yield* Effect.catch(DropEntries.indexIn(reply), ({ message }) => bad(withoutOutcome(message))) }
})

/**
 * Returns a typed client of the machine. The client puts the running version's number into each
 * request (`Envelope.ts`). Without that number, a request that is still waiting when the machine
 * switches to the next version could be misread.
 */
const accessOf = memoize(({ address, on }: Running) =>
  memoize(({ propose, read, readStale }: Target) => on(passingAll({ propose, read, readStale }), address))
)

const unreadableReply = (): OutcomeUnknown =>
  Object.defineProperty(new OutcomeUnknown(), "message", {
    value: "this number of the session has a reply that the running version can't read; the command may have run"
  })

/** Withholds a session's stored reply if its bytes show that it may have had another type. */
const checking = ({ mayHideValue }: Running, target: Target): Target => ({
  ...target,
  propose: (bytes) =>
    Effect.filterOrFail(
      target.propose(bytes),
      (reply) => reply[0] !== understood || mayHideValue?.(reply) !== true,
      unreadableReply
    )
})

const propose = Effect.fnUntraced(function*(
  { isNewCommand }: Caller,
  node: Node,
  machine: Running,
  command: AnyRequest,
  asked: Asked
) {
  const [parameter] = Object.keys(asked.query)
  if (parameter !== undefined) return yield* bad(`${parameter}: only for queries, but ${command._tag} is a command`)
  const inSession = yield* parseSession(asked.headers)
  // If the reply that the session has stored for this sequence number doesn't decode, `write`
  // advises the client to retry with a new number. That is unsafe after a switch of versions: an
  // earlier version may have stored the reply for this very command, and the retry would run it
  // twice. So in that case, report the outcome as unknown instead.
  const mayBeOlder = inSession !== undefined && machine.version > 1
  // A stored reply of a former type may even decode, to another value. A session's id is the index
  // of the entry that opened it.
  const isRepeated = inSession !== undefined && isNewCommand?.(inSession) === false
  const mayBeMisread = isRepeated && inSession.session < (machine.resultChangedAt?.(command._tag) ?? 0)
  const isOwn = ({ _tag }: AnyReply): boolean => _tag === command._tag || _tag === `${command._tag}.Failed`
  const reply = yield* write(
    node,
    inSession,
    (target) =>
      accessOf(machine)(isRepeated ? checking(machine, target) : target).propose(command).pipe(
        Effect.catchDefect((defect) => mayBeOlder ? Effect.fail(unreadableReply()) : Effect.die(defect)),
        // A reused sequence number returns the reply of another procedure. `write` reports that.
        Effect.tap((found) => isOwn(found) ? Effect.void : Effect.die(`${command._tag} got the reply ${found._tag}`))
      )
  )
  return mayBeMisread ? yield* unreadableReply() : [reply, {}] as const
})

const ask = (node: Node, machine: Running, query: AnyRequest, asked: Asked) => {
  const access = accessOf(machine)(node)
  return read(asked.query, {
    read: (options) => access.read(query, options),
    readStale: (options) => access.readStale(query, options)
  })
}

const respond = ({ encode, kind, name }: Callable, reply: AnyReply, staleness: Staleness): Effect.Effect<Answer> =>
  Effect.matchEffect(encode(reply), {
    onSuccess: ({ json, status }) =>
      Effect.succeed(HttpServerResponse.jsonUnsafe(json, {
        status,
        headers: status === 200 ? staleness : { ...staleness, [failureHeader]: "typed" }
      })),
    onFailure: (error) => {
      const problem = `the reply of ${name} has no JSON form (${describeSchemaError(error)})`
      return kind === "query"
        ? ErrorResponse.respond({ _tag: "Malformed", reason: "Failed", message: problem, outcome: "not-applied" })
        : hasRun(`the command has run, so don't send it again, but ${problem}`)
    }
  })

const hasRun = (message: string): Effect.Effect<Answer> =>
  ErrorResponse.respond({ _tag: "OutcomeUnknown", message: withoutOutcome(message, "unknown"), outcome: "unknown" })

const keyAdvice = ({ hasKey, kind, name }: Callable): string => {
  if (kind === "query") return "a query is safe to repeat without it"
  return hasKey
    ? `the key of ${name} is the payload's primaryKey field`
    : `the key is the payload's primaryKey field, but ${name} has none; add one, or send titan-session and titan-sequence`
}

/**
 * Answers a request that the running version of the machine doesn't accept. This refusal comes
 * before the session is looked up. So a request in a session may be a retry of a command that
 * another version has already applied, and its outcome is reported as unknown.
 */
const refuse = (machine: Running, { request }: Asked, error: Errors.BadRequest | Errors.NotFound) => {
  if (!machine.hasVersions || ErrorResponse.refusedOutcome(request) === "not-applied") return Effect.fail(error)
  const message = `${error.message}. If you have sent this request before, another version of ${machine.name} `
    + "may have applied it, so keep its titan-sequence when you correct or repeat it"
  return ErrorResponse.respond({ _tag: error._tag, message, outcome: "unknown" })
}

const run = Effect.fnUntraced(function*(caller: Caller, node: Node, asked: Asked) {
  const { params, request } = asked
  const json = yield* Effect.catchTag(
    JsonBody.readLong(request, Schema.Unknown, payloadBytesMax, "values"),
    "LengthRequired",
    (error) => RequestBody.announcesBody(request) ? Effect.fail(error) : Effect.succeed({})
  )
  const machine = yield* RunningMachines.find(caller, params.name)
  const procedure = machine.procedures.find(({ name }) => name === params.procedure)
  if (procedure === undefined) {
    const names = machine.procedures.map(({ name }) => name)
    const message = lacks(machine.name, "procedure", params.procedure, names)
    return yield* refuse(machine, asked, new Errors.NotFound({ message }))
  }
  if (request.headers["idempotency-key"] !== undefined) {
    return yield* bad(`idempotency-key: remove this header; ${keyAdvice(procedure)}`)
  }
  const decoded = yield* Effect.result(procedure.decode(json))
  if (Result.isFailure(decoded)) return yield* refuse(machine, asked, decoded.failure)
  const payload = decoded.success
  const [reply, staleness] = procedure.kind === "command"
    ? yield* propose(caller, node, machine, payload, asked)
    : yield* ask(node, machine, payload, asked)
  return yield* respond(procedure, reply, staleness)
})

/**
 * Responds with the error's reason and message if an idempotency key was reused, or if the
 * procedure's handler failed. The default error response hides those details, because a program's
 * own routes use that response too, and the clients of those routes must not see the details.
 */
const explain = (error: Malformed): Effect.Effect<Answer, Malformed> => {
  const { _tag, message, outcome, reason } = error
  const answer = ErrorResponse.respond({ _tag, reason, message: withoutOutcome(message), outcome })
  if (reason === "KeyReused") return Effect.map(answer, HttpServerResponse.setStatus(failureStatus))
  return reason === "Failed" ? answer : Effect.fail(error)
}

export const call = (caller: Caller, node: Node, asked: Asked) =>
  Effect.catchTags(run(caller, node, asked), {
    Malformed: explain,
    // An `OutcomeUnknown` with a custom message, as from `unreadableReply`, means that the command
    // has a stored result that can't be read. Pass that message on to the client.
    OutcomeUnknown: (error) => Object.hasOwn(error, "message") ? hasRun(error.message) : Effect.fail(error)
  })
