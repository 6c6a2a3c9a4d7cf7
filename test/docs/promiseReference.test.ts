/**
 * Runs the calls in the tables of `docs/features/promises.md`, as they stand there and in their
 * order.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { createServer } from "node:http"
import { setImmediate as tick } from "node:timers/promises"
import { compileFunction } from "node:vm"
import {
  type CommandContext,
  connect,
  type Database,
  type Queue,
  serve,
  type TitanClient,
  Txn
} from "../../src/promise.ts"
import { directory } from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { pageOf } from "./Pages.ts"

interface Call {
  readonly code: string
  /** The fields that the page shows for the result. */
  readonly fields: ReadonlyArray<string>
}

/** Returns the code in the first column of all tables of calls, by section. */
const callsOf = (section: string): ReadonlyArray<Call> =>
  [...section.matchAll(/^\| (?:call|function|member) \|.*\n.*\n((?:\|.*\n)+)/gm)].flatMap(([, rows = ""]) =>
    rows.trimEnd().split("\n").flatMap((row) => {
      const [, first = "", second = ""] = row.split(/(?:^| )\| /)
      const fields = /(?:^|: )`\{ ([\w, ]+) \}`/.exec(second)?.[1]?.split(", ") ?? []
      return [...first.matchAll(/`([^`]+)`/g)].map(([, code = ""]) => ({ code, fields }))
    })
  )

const sections = pageOf("docs/features/promises.md").text.split(/^(?=## )/m)

/** Closing comes last, because it ends the client. */
const calls = [
  ...sections.filter((text) => !text.startsWith("## Close ")),
  ...sections.filter((text) => text.startsWith("## Close "))
]
  .flatMap(callsOf)

/** The variables that calls use. A call that declares one adds it. */
interface Variables extends Record<string, unknown> {
  titan: TitanClient
  id: string
  emails?: Queue
  shop?: Database
}

const evaluate = (code: string, variables: Variables): Promise<unknown> => {
  const [, name, value] = /^const (\w+) = (.*)$/.exec(code) ?? []
  const declared = name === undefined ? `return ${code}` : `return variables.${name} = ${value}`
  const body = `return (async () => { ${code.startsWith("await using ") ? code : declared} })()`
  return compileFunction(body, ["variables"], { contextExtensions: [variables] })(variables)
}

/** These calls last until the client closes. */
const isLasting = (code: string): boolean => /^(?:emails\.work(?:flow)?|titan\.cron\.run)\(/.test(code)

/** Does what the page leaves to other programs, and to earlier lines of a program. */
const prepare = async (code: string, variables: Variables): Promise<void> => {
  const { emails, titan } = variables
  if (code.startsWith("titan.barrier(")) void Promise.all([evaluate(code, variables), evaluate(code, variables)])
  if (code.startsWith("titan.cron.list(")) {
    while ((await titan.cron.list()).length === 0) await tick()
  }
  if (emails !== undefined && /^emails\.(?:retry|restart|remove|send)\(/.test(code)) {
    variables.id = (await emails.add({ to: "ben@example.org" }, { delay: "1h" })).id
  }
}

/** No step of the page fails, so `retryStep` gets the failed job of another queue. */
const withFailedStep = async (variables: Variables): Promise<Variables> => {
  const emails = variables.titan.queue("bounces")
  void emails.workflow((_, job) => job.step("send", () => Promise.reject(new Error("no such address"))))
  await emails.run({}, { id: "bounced", attempts: 1 }).catch(() => {})
  return { ...variables, emails, id: "bounced" }
}

/** Reads the first value of an iterable. Watches need a change for that. */
const readFirst = async (iterable: AsyncIterable<unknown>, { emails, shop, titan }: Variables): Promise<void> => {
  await Promise.all([
    titan.put("config/a", "1"),
    titan.putJson("users/ben", { name: "Ben" }),
    emails?.add({ to: "ben" }),
    shop?.run("insert into orders (item) values ('coffee')")
  ])
  for await (const _ of iterable) break
}

const variablesOf = (url: string, dataDirectory: string) => ({
  connect,
  Txn,
  serve: (options: Parameters<typeof serve>[0]) => {
    const orders = {
      initial: [],
      usesEvents: true,
      apply: (state: Array<unknown>, order: unknown, at: CommandContext) => {
        at.emit(order)
        return state.push(order)
      },
      query: () => 1
    }
    return serve({ ...options, machines: { orders }, databases: { shop: {} }, log: () => {} })
  },
  id: "n1",
  peers: { n1: url },
  directory: dataDirectory,
  endpoints: [url],
  url: `${url}/livez`,
  server: createServer(),
  to: "ada@example.org",
  address: "192.0.2.7",
  delay: "1ms",
  priority: 1,
  group: "ada",
  send: (to: string) => `sent to ${to}`,
  makeReport: (at: Date) => at.toISOString(),
  lookup: (currency: string) => ({ currency, rate: 1.25 }),
  work: () => "done",
  User: (user: unknown) => user
})

it.live(
  "every call in the reference of titan-raft/promise succeeds, with the fields that it shows",
  () =>
    Effect.gen(function*() {
      const given = variablesOf(`http://127.0.0.1:${yield* freePorts(1)}`, yield* directory)
      yield* Effect.promise(async () => {
        assert.isAbove(calls.length, 80)
        const [first, ...others] = calls
        await using titan = await evaluate(first?.code ?? "", given as never) as TitanClient
        const variables: Variables = { ...given, titan }
        const lasting: Array<Promise<unknown>> = []
        for (const { code, fields } of others) {
          await prepare(code, variables)
          if (isLasting(code) || code === "titan.stopped") {
            lasting.push(evaluate(code, variables))
            continue
          }
          if (code.startsWith("titan.attach(")) {
            // The page's server has no tokens. Other tests attach one that has them.
            assert.match(String(await evaluate(code, variables).catch((error: unknown) => error)), /needs tokens/)
            continue
          }
          const known = code.startsWith("emails.retryStep(") ? await withFailedStep(variables) : variables
          const result = await evaluate(code, known).catch((error: unknown) => assert.fail(`${code}: ${String(error)}`))
          if (!code.includes("(")) assert.isDefined(result, code)
          if (fields.length > 0) assert.hasAllKeys(result, [...fields], code)
          // It has the write lock, for which the next calls would wait.
          if (code === "shop.begin()") await (result as Awaited<ReturnType<Database["begin"]>>).rollback()
          if (Symbol.asyncIterator in Object(result)) await readFirst(result as AsyncIterable<unknown>, variables)
          // Releases locks, leases and further clients.
          else await (result as Partial<AsyncDisposable> | undefined)?.[Symbol.asyncDispose]?.()
        }
        await Promise.all(lasting)
      })
    }),
  { tags: ["slow"] }
)
