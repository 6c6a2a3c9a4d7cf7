/** `POST /v1/sql/NAME`: runs statements. A server loads this module at the first such request. */
import * as Effect from "effect/Effect"
import * as SqlAccess from "../../../features/sql/client/Access.ts"
import { conflict } from "../../../features/sql/client/DatabaseError.ts"
import * as Database from "../../../features/sql/Database.ts"
import { batchStatementsMax, nameProblem } from "../../../features/sql/model/Limits.ts"
import { phrases } from "../../../features/sql/model/ReleasedTexts.ts"
import * as ErrorResponse from "../../../services/errors/ErrorResponse.ts"
import { withoutOutcome } from "../../../services/errors/OutcomePrefix.ts"
import { Overloaded } from "../../../services/errors/RaftErrors.ts"
import type * as RaftNode from "../../../services/RaftNode.ts"
import { propertiesOf } from "../../../support/Properties.ts"
import * as AccessControl from "../AccessControl.ts"
import * as Conditions from "../Conditions.ts"
import * as Errors from "../Errors.ts"
import * as JsonBody from "../JsonBody.ts"
import { sqlBodyBytesMax } from "../Limits.ts"
import {
  bad,
  type Mode,
  type Node,
  parseSession,
  read,
  type SessionHeaders,
  type Target,
  write
} from "../RequestOptions.ts"
import type { Request } from "../Responses.ts"
import { Body } from "../sql/SqlApi.ts"
import * as SqlBodies from "../sql/SqlBodies.ts"
import * as SqlJson from "../sql/SqlJson.ts"
import * as SlicedJson from "../store/SlicedJson.ts"
import type { Options } from "./Transactions.ts"

export interface Asked {
  readonly request: Request
  readonly params: { readonly name: string }
  readonly query: Mode
  readonly headers: SessionHeaders
}

type Results = Effect.Effect<ReadonlyArray<Database.Result>, Database.SqlFailure>

const bodyForms = `This route takes {"sql":"select ?","values":[7]}, or {"statements":[…]} with such objects`

const readBody = Effect.fnUntraced(function*(request: Request) {
  const body = yield* SqlBodies.read(request)
  yield* Conditions.refuseAll(request)
  if (body._tag === "NoRoom") return yield* new Overloaded()
  if (body._tag === "NoLength") return yield* new Errors.LengthRequired({ message: body.problem })
  if (body._tag === "TooLarge") {
    return yield* new Errors.TooLarge({ message: body.problem, limitBytes: sqlBodyBytesMax })
  }
  if (body._tag !== "Read") return yield* bad(body.problem)
  const { statements } = propertiesOf(body.value)
  if (Array.isArray(statements) && statements.length > batchStatementsMax) {
    return yield* bad(`statements: a batch has at most ${batchStatementsMax}; send several batches`)
  }
  return { ...yield* JsonBody.decode(Body, body.value), isLarge: body.bytes.length > SqlBodies.smallBytesMax }
})

const parseStatements = ({ sql, statements, values }: typeof Body.Type) => {
  const given = sql === undefined ? statements : [{ sql, values }]
  if (given === undefined || (statements !== undefined && (sql !== undefined || values !== undefined))) {
    return bad("body: give either sql with its values, or statements")
  }
  return Effect.forEach(given, (one, i) =>
    Effect.mapBoth(Effect.fromResult(SqlJson.parseValues(one.values)), {
      onSuccess: (values): Database.Statement => ({ sql: one.sql, values }),
      onFailure: (problem) => new Errors.BadRequest({ message: (statements ? `statements.${i}.` : "") + problem })
    }))
}

/** With this header, a request has only the role `read`, whatever its token allows. */
const readOnlyHeader = "titan-read-only"

const refusals = {
  role: { message: "this needs a token with the role write; the role read allows one statement that only reads" },
  header: { message: `the header ${phrases.readOnly} allows one statement that only reads`, header: readOnlyHeader }
}

/**
 * Lets `Database` use the node in place of a `RaftClient`. The cast is needed because the node
 * fails with other error types than a client. That is harmless, because `Database` passes those
 * errors through, and they become the HTTP response.
 */
const asClient = (target: Target): SqlAccess.Client => ({ ...target, status: undefined }) as unknown as SqlAccess.Client

/**
 * Returns a node that refuses commands, and queries that need more than the role `read`. The state
 * machine decides which queries those are, as it does for other clients.
 */
const onlyReading = (node: Node, refusal: typeof refusals[keyof typeof refusals]): Target => {
  const needsWrite = Effect.fail(new Errors.Forbidden({ ...refusal, role: "write" })) as Effect.Effect<never>
  const isRead = (query: Uint8Array): boolean => node.roleFor?.("query", query) === "read"
  return {
    ...node,
    propose: () => needsWrite,
    read: (query, options) => isRead(query) ? node.read(query, options) : needsWrite,
    readStale: (query, options) => isRead(query) ? node.readStale(query, options) : needsWrite
  }
}

/**
 * Wraps `target` so that a second command fails with a conflict instead of being sent. `Database`
 * may send another command to retry after a conflict. But a request in a session has a single
 * sequence number, so that retry would only get the first answer again.
 */
const once = (target: Target): Target & Pick<SqlAccess.Client, "hasOneCommand"> => {
  let isUsed = false
  const propose: Target["propose"] = (command) => {
    if (isUsed) return Effect.fail(conflict(1)) as Effect.Effect<never>
    isUsed = true
    return target.propose(command)
  }
  return { ...target, propose, hasOneCommand: true }
}

const run = Effect.fnUntraced(function*(node: Node, options: Options, asked: Asked) {
  const { headers, params: { name }, query, request } = asked
  const body = yield* Effect.catchTag(
    readBody(request),
    "BadRequest",
    ({ message }) => bad(`${message}. ${bodyForms}`)
  )
  const problem = nameProblem(name)
  if (problem !== undefined) return yield* bad(`name: ${problem}`)
  const statements = yield* parseStatements(body)
  // Pause between decoding a large body and encoding its command, so that heartbeats can go out.
  if (body.isLarge) yield* Effect.sleep(1)
  const single = body.sql === undefined ? undefined : statements[0]
  if (single === undefined && (query.consistency ?? "linearizable") !== "linearizable") {
    return yield* bad("consistency: only for one statement, because the leader runs a batch")
  }
  const isReadOnly = request.headers[readOnlyHeader] !== undefined
  const mayWrite = !isReadOnly &&
    (options.tokens === undefined || AccessControl.refuseRole(options.tokens, request, "write", "part") === undefined)
  const inSession = yield* parseSession(headers)
  const on = (client: Target, reading?: Parameters<Database.Database["execute"]>[2]): Results => {
    const database = Database.make(asClient(client), name)
    return single === undefined
      ? database.batch(statements)
      : Effect.map(database.execute(single.sql, single.values, reading), (result) => [result])
  }
  const permitted = mayWrite ? node : onlyReading(node, isReadOnly ? refusals.header : refusals.role)
  const [results, staleness] = yield* read(query, {
    read: (reading) =>
      mayWrite && inSession !== undefined
        ? write(node, inSession, (target) => on(once(target), reading))
        : on(permitted, reading),
    readStale: (reading) => {
      let stale: RaftNode.StaleAnswer
      const readStale: Node["readStale"] = (bytes, given) =>
        Effect.map(permitted.readStale(bytes, given), (answer) => stale = answer)
      const results = on({ ...permitted, readStale }, { ...reading, consistency: "stale" })
      return Effect.map(results, (answer) => ({ ...stale, answer }))
    }
  })
  const [first] = results
  const revision = first?.revision ?? 0
  const text = single !== undefined && first !== undefined
    ? SqlJson.resultText(first, revision)
    : SlicedJson.object({ results: SlicedJson.list(results, (one) => SqlJson.resultText(one)), revision })
  return yield* SlicedJson.respond(text, staleness)
}, Effect.scoped)

/**
 * Runs the request, and includes the messages of database errors in the response. The default error
 * response hides those messages, because a program's own routes use it too. The caller of this
 * route wrote the SQL, and needs them.
 */
export const answer = (node: Node, options: Options, asked: Asked) =>
  Effect.catchTags(run(node, options, asked), {
    DatabaseError: ({ _tag, code, message, outcome, position, reason }) =>
      ErrorResponse.respond({ _tag, reason, message: withoutOutcome(message), code, position, outcome }),
    Malformed: (error) => {
      const { _tag, message, outcome, reason } = error
      return reason === "Failed" ? ErrorResponse.respond({ _tag, reason, message, outcome }) : Effect.fail(error)
    },
    // This can't happen with the local node: only a client over the network gets this error.
    Unauthorized: Effect.die
  })
