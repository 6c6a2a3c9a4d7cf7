/** A small client of libSQL's protocol, and a server that the tests of one file share. */
import { afterAll, assert, beforeAll, beforeEach } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as Http from "node:http"
import * as Https from "node:https"
import { text as readText } from "node:stream/consumers"
import * as SqlServer from "../api/routes/sqlServer.ts"

export interface Problem {
  readonly code: string
  readonly message: string
}

export interface Result {
  readonly cols: ReadonlyArray<{ readonly name: string; readonly decltype: string | null }>
  readonly rows: ReadonlyArray<ReadonlyArray<{ readonly type: string; readonly value?: unknown }>>
  readonly affected_row_count: number
  readonly last_insert_rowid: string | null
}

interface BatchResult {
  readonly step_results: ReadonlyArray<Result | null>
  readonly step_errors: ReadonlyArray<Problem | null>
}

export interface Answer {
  readonly error?: Problem
  readonly response?: { readonly result: Result & BatchResult; readonly is_autocommit?: boolean }
}

export interface Reply extends Partial<Problem> {
  readonly status: number
  readonly results?: ReadonlyArray<Answer>
}

export interface Options {
  readonly token?: string
  readonly ca?: string
  readonly signal?: AbortSignal
}

export const post = (url: string, body: unknown, { token, ...options }: Options = {}) =>
  new Promise<{ readonly status: number; readonly text: string }>((resolve, reject) => {
    const headers = token === undefined ? {} : { authorization: `Bearer ${token}` }
    const { request } = url.startsWith("https:") ? Https : Http
    request(url, { ...options, method: "POST", headers, agent: false }, (response) => {
      readText(response).then((text) => resolve({ status: response.statusCode ?? 0, text }), reject)
    }).on("error", reject).end(typeof body === "string" ? body : JSON.stringify(body))
  })

export const execute = (sql: string, more: object = {}) => ({ type: "execute", stmt: { sql, ...more } })

export const sequence = (sql: string) => ({ type: "sequence", sql })

export const batch = (steps: ReadonlyArray<object>) => ({ type: "batch", batch: { steps } })

export const ok = (step: number) => ({ type: "ok", step })

/** Returns the batch that libSQL's clients send for a whole transaction. */
export const transaction = (statements: ReadonlyArray<string>) =>
  batch([
    ...["begin", ...statements, "commit"].map((sql, i) => ({ stmt: { sql }, condition: i > 0 ? ok(i - 1) : null })),
    { stmt: { sql: "rollback" }, condition: { type: "not", cond: ok(statements.length + 1) } }
  ])

export const codeOf = ({ error }: Answer): string => error?.code ?? "ok"

export const resultOf = ({ error, response }: Answer) => response?.result ?? assert.fail(error?.message)

/** Returns "ok", "skipped" or the error code for each step of a batch. */
export const endingsOf = (answer: Answer): Array<string> => {
  const { step_errors, step_results } = resultOf(answer)
  return step_results.map((result, i) => step_errors[i]?.code ?? (result === null ? "skipped" : "ok"))
}

export class Stream {
  /** The address of the database. */
  url: string
  options: Options
  baton: string | null = null

  constructor(url: string, options: Options = {}) {
    this.url = url
    this.options = options
  }

  async pipeline(requests: ReadonlyArray<unknown>, version = "v3"): Promise<Reply> {
    const { status, text } = await post(
      `${this.url}/${version}/pipeline`,
      { baton: this.baton, requests },
      this.options
    )
    const { baton = this.baton, ...reply } = JSON.parse(text)
    this.baton = baton
    return { ...reply, status }
  }

  /** Sends one request. A refusal of the whole pipeline becomes its error. */
  async send(request: object): Promise<Answer> {
    const { results, status, code = String(status), message = "" } = await this.pipeline([request])
    return results?.[0] ?? { error: { code, message } }
  }

  /** Sends each statement in a request of its own, and returns "ok" or its error code. */
  async codes(...statements: ReadonlyArray<string>): Promise<Array<string>> {
    const codes: Array<string> = []
    for (const sql of statements) codes.push(codeOf(await this.send(execute(sql))))
    return codes
  }

  /** Does the same, and fails at the first error. */
  async run(...statements: ReadonlyArray<string>): Promise<void> {
    for (const sql of statements) resultOf(await this.send(execute(sql)))
  }

  /** Returns the rows as a text such as "1,a 2,b". */
  async rows(sql: string, more: object = {}): Promise<string> {
    const { rows } = resultOf(await this.send(execute(sql, more)))
    return rows.map((row) => row.map(({ value }) => value).join()).join(" ")
  }

  async isAutocommit(): Promise<boolean | undefined> {
    return (await this.send({ type: "get_autocommit" })).response?.is_autocommit
  }
}

export const insert = (value: number | string): string => `insert into t (v) values (${value})`

export const manyRows = (count: number, columns = "n"): string =>
  `with recursive c (n) as (select 1 union all select n + 1 from c where n < ${count}) select ${columns} from c`

/** Starts one server for the tests of a `describe`. Each test begins with the empty table `t`. */
export const sharedServer = (options?: Parameters<typeof SqlServer.start>[0]) => {
  const scope = Scope.makeUnsafe()
  let url = ""
  beforeAll(async () => {
    url = `${(await Effect.runPromise(Scope.provide(SqlServer.start(options), scope))).url}/v1/sql/shop`
  })
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))
  const open = (given?: Options): Stream => new Stream(url, given)
  beforeEach(async () => {
    const drops = ["child", "parent", "t"].map((table) => `drop table if exists ${table}`)
    const answer = await open().send(transaction([...drops, "create table t (id integer primary key, v unique)"]))
    assert.deepStrictEqual(endingsOf(answer).slice(-2), ["ok", "skipped"])
  })
  return { open, stored: () => open().rows("select v from t order by id") }
}
