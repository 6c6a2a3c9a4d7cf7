/**
 * Answers the requests of one libSQL stream. A stream spans several HTTP requests, and consists of
 * a SQL connection and the SQL texts that the client has stored with `store_sql`.
 */
import * as Effect from "effect/Effect"
import { noResult } from "../../features/sql/model/Messages.ts"
import { keywordOf } from "../../features/sql/model/SqlText.ts"
import { piecesOf } from "../../features/sql/model/StatementSplitter.ts"
import { object } from "../api/store/SlicedJson.ts"
import type { Connection } from "./Connection.ts"
import { LibsqlError, problem } from "./Errors.ts"
import { textCharactersMax, textsMax } from "./Limits.ts"
import { Presence } from "./Presence.ts"
import type { Condition, Request, Step, Stmt } from "./Requests.ts"
import { batchText, columnsText, type Ending, errorText, resultText, type Text } from "./Responses.ts"
import { bind, type Bound, parametersOf, toControl } from "./Statements.ts"

const follows = (step: Step | undefined, before: number): boolean =>
  step?.condition?.type === "ok" && step.condition.step === before

export class Stream {
  readonly connection: Connection
  readonly presence = new Presence()
  readonly #texts = new Map<number, string>()
  #characters = 0
  isClosed = false

  constructor(connection: Connection) {
    this.connection = connection
  }

  /**
   * True if this server must keep the stream between requests. An open transaction and stored SQL
   * texts don't fit into the baton, the text that the client sends back (`Batons.ts`).
   */
  get needsServer(): boolean {
    return !this.connection.isAutocommit || this.#texts.size > 0
  }

  #textOf({ sql, sql_id }: Stmt): string | LibsqlError {
    if ((typeof sql === "string") === (typeof sql_id === "number")) {
      return problem("PROTOCOL_ERROR", "give sql or sql_id")
    }
    return sql ?? this.#texts.get(sql_id ?? 0) ?? problem("PROTOCOL_ERROR", `no text is stored with the id ${sql_id}`)
  }

  *#bound(statements: Iterable<Stmt>, wantsRows = true): Generator<Bound | LibsqlError> {
    for (const statement of statements) {
      const sql = this.#textOf(statement)
      yield typeof sql === "string" ? bind(sql, wantsRows ? statement : { want_rows: false }) : sql
    }
  }

  #holds(condition: Condition, endings: ReadonlyArray<Ending>): boolean {
    if (condition.type === "is_autocommit") return this.connection.isAutocommit
    if (condition.type === "not") return !this.#holds(condition.cond, endings)
    if ("conds" in condition) {
      return condition.conds[condition.type === "and" ? "every" : "some"]((one) => this.#holds(one, endings))
    }
    const ending = endings[condition.step]
    return ending !== undefined && ending instanceof LibsqlError === (condition.type === "error")
  }

  /**
   * Returns true if `step` is a `rollback` that runs whenever the step at position `before` has not
   * succeeded.
   */
  #rollsBack(step: Step | undefined, before: number): boolean {
    if (step?.condition?.type !== "not" || !follows({ ...step, condition: step.condition.cond }, before)) return false
    const sql = this.#textOf(step.stmt)
    return typeof sql === "string" && toControl(sql)?.kind === "rollback"
  }

  /**
   * Runs the steps of a batch. If a step's only condition is that the step before it has succeeded,
   * the two are passed to the connection together, so that they can share a request to the leader.
   */
  readonly batch = Effect.fnUntraced(function*(this: Stream, steps: ReadonlyArray<Step>) {
    const endings: Array<Ending> = steps.map(() => undefined)
    for (let from = 0, to = 1; from < steps.length; from = to++) {
      while (follows(steps[to], to - 1)) to++
      const condition = steps[from]?.condition
      if (condition && !this.#holds(condition, endings)) continue
      let at = from
      const statements = this.#bound(steps.slice(from, to).map(({ stmt }) => stmt))
      const ran = this.connection.run(
        statements,
        (result) => endings[at++] = result,
        this.#rollsBack(steps[to], to - 1)
      )
      yield* Effect.catch(ran, (error) => Effect.succeed(endings[at] = error))
    }
    return endings
  })

  #single(statement: Iterator<Bound | LibsqlError>) {
    let result = noResult
    return Effect.map(this.connection.run(statement, (given) => result = given), () => result)
  }

  #describe(sql: string): Effect.Effect<Text, LibsqlError> {
    const statement = { sql, values: [], isTyped: true, isDescribed: true }
    const bound = toControl(sql) === undefined ? [{ statement, control: undefined, wantsRows: false }] : []
    return Effect.map(this.#single(bound.values()), (result) => {
      const params = JSON.stringify(bound.flatMap(() => parametersOf(sql)).map((name) => ({ name })))
      this.connection.responseBytes += params.length
      const flags = { is_explain: keywordOf(sql) === "explain", is_readonly: result.isWrite !== true }
      return object({ params: [params], cols: columnsText(result), ...flags })
    })
  }

  /** Performs one request, and returns the `result` field of its response, if it has one. */
  readonly #perform = Effect.fnUntraced(
    function*(this: Stream, request: Exclude<Request, { readonly type: "get_autocommit" }>) {
      if (request.type === "execute") return resultText(yield* this.#single(this.#bound([request.stmt])))
      if (request.type === "batch") return batchText(yield* this.batch(request.steps))
      if (request.type === "close") {
        this.isClosed = true
        yield* this.connection.close
      } else if (request.type === "close_sql") {
        this.#characters -= this.#texts.get(request.sql_id)?.length ?? 0
        this.#texts.delete(request.sql_id)
      } else if (request.type === "store_sql") {
        if (this.#texts.has(request.sql_id)) {
          return yield* problem("PROTOCOL_ERROR", "a stored text has this id already")
        }
        if (this.#texts.size >= textsMax || this.#characters + request.sql.length > textCharactersMax) {
          return yield* problem("SQLITE_TOOBIG", "this stream stores too many texts, or too long ones; close some")
        }
        this.#characters += request.sql.length
        this.#texts.set(request.sql_id, request.sql)
      } else {
        const text = this.#textOf(request)
        if (typeof text !== "string") return yield* text
        if (request.type === "describe") return yield* this.#describe(text)
        yield* this.#single(this.#bound(piecesOf(text), false))
      }
      return undefined
    }
  )

  /**
   * Answers the requests of a pipeline, which is one HTTP request. `isNew` is true if the pipeline
   * has no baton, and so opens a new stream.
   */
  answerAll(requests: ReadonlyArray<Request>, isNew: boolean): Effect.Effect<Array<Text>> {
    const [first, second] = requests
    const sql = isNew && first?.type === "execute" && second?.type === "close" ? first.stmt.sql : undefined
    const check = typeof sql === "string" ? this.connection.checkOnly(sql) : undefined
    return Effect.forEach(requests, (one) => this.answer(one, one === first ? check : undefined))
  }

  answer(request: Request, check: Effect.Effect<void, LibsqlError> = Effect.void): Effect.Effect<Text> {
    const { type } = request
    const response: Effect.Effect<Text, LibsqlError> = this.isClosed
      ? Effect.fail(problem("STREAM_CLOSED", "not applied: an earlier request has closed the stream"))
      : request.type === "get_autocommit"
      ? Effect.succeed(object({ type, is_autocommit: this.connection.isAutocommit }))
      : Effect.map(Effect.andThen(check, this.#perform(request)), (result) => object({ type, result }))
    return Effect.match(response, {
      onSuccess: (response) => object({ type: "ok", response }),
      onFailure: (error) => object({ type: "error", error: errorText(error) })
    })
  }
}
