import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import { serve } from "../../../src/promise.ts"
import type { Queues, ScheduledJobs } from "../../../src/server/ui/jobs/Messages.ts"
import type { ClusterView, TokenAccess } from "../../../src/server/ui/Protocol.ts"
import * as Titan from "../../cli/titan.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import * as DashboardServer from "./dashboardServer.ts"

const tokensOf = (text: string): ReadonlyArray<Tokens.Entry> => {
  const entries = Tokens.parse(text)
  return "problem" in entries ? assert.fail(entries.problem) : entries
}

/** Returns the messages up to the timeline, which follows the first view. */
const firstMessages = async (url: string, token: string) => {
  const { body } = await fetch(`${url}/ui/cluster`, { headers: { authorization: `Bearer ${token}` } })
  let text = ""
  for await (const part of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += part
    if (/event: timeline\n.*\n\n/.test(text)) break
  }
  const dataOf = (event: string) => JSON.parse(new RegExp(`event: ${event}\ndata: (.*)`).exec(text)?.[1] ?? "null")
  const access: TokenAccess = dataOf("access")
  const view: ClusterView = dataOf("view")
  const timeline: unknown = dataOf("timeline")
  return { text, access, view, timeline }
}

it.live("tells a limited token its rights, and only its own databases, also just after a change", () =>
  Effect.gen(function*() {
    const { line, token } = Tokens.create("shop", "write")
    const tokens = new Tokens.Tokens(tokensOf(line))
    const urls: DashboardServer.Urls = new Map()
    for (const id of ["n1", "n2"]) {
      const node = FakeNode.make(id)
      const names = ["sql.stock", "sql.secret"]
      node.status = {
        ...node.status,
        configuration: { ...node.status.configuration, voters: ["n1", "n2"] },
        machines: names.map((name) => ({ name, bytes: 1, revision: 1 })),
        limits: names.map((name) => ({ name: `${name}-bytes`, used: 1, max: 10 }))
      }
      yield* DashboardServer.start(urls, node, tokens)
    }
    const read = Effect.promise(() => firstMessages(urls.get("n1") ?? "", token))
    const whole = yield* read
    assert.include(whole.text, "secret")
    assert.isNotEmpty(whole.timeline)
    tokens.replace(tokensOf(line.replace("write:*", "write:shop/ read:database:stock")))
    const { access, text, timeline, view } = yield* read
    assert.notInclude(text, "secret")
    assert.isEmpty(timeline)
    assert.deepStrictEqual(access.limits?.rights, ["write:shop/", "read:database:stock"])
    assert.deepStrictEqual(view.servers[0]?.status?.machines?.map(({ name }) => name), ["sql.stock"])
    assert.deepStrictEqual(view.servers.filter(({ problem }) => problem?.includes("403")), [])
  }))

it.live("lists and changes only the queues and scheduled jobs of a limited token", () =>
  Effect.gen(function*() {
    const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
    const directory = yield* Titan.directory
    const { line, token } = Tokens.create("shop", "write")
    const tokens = join(directory, "tokens")
    writeFileSync(tokens, line.replace("write:*", "write:queue:emails read:queue:audit write:cron:report"), {
      mode: 0o600
    })
    const titan = yield* Effect.acquireRelease(
      Effect.promise(() => serve({ id: "n1", peers: { n1: url }, directory: join(directory, "n1"), tokens })),
      (started) => Effect.promise(() => started.close())
    )
    const send = async (path: string, body?: object): Promise<readonly [number, string]> => {
      const headers = { authorization: `Bearer ${token}`, "titan-changes": "enabled" }
      const sent = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) }
      const response = await fetch(`${url}/ui/${path}`, { headers, ...sent })
      return [response.status, await response.text()]
    }
    yield* Effect.promise(async () => {
      for (const name of ["audit", "emails", "secret"]) await titan.queue(name).add({}, { id: "a" })
      const { queues }: Queues = JSON.parse((await send("queues"))[1])
      assert.deepStrictEqual(queues.map(({ name }) => name), ["audit", "emails"])
      for (const path of ["jobs?state=waiting&", "job?id=a&", "activity?id=a&"]) {
        assert.strictEqual((await send(`queues/${path}queue=audit`))[0], 200, path)
        assert.strictEqual((await send(`queues/${path}queue=secret`))[0], 403, path)
      }
      await titan.queue("audit").add({}, { id: "flow", children: [{ payload: {}, queue: "secret" }] })
      const [shown, activity] = await send("queues/activity?queue=audit&id=flow")
      assert.deepStrictEqual([shown, activity.includes("secret")], [200, false])
      const changes = [
        "add",
        "pause",
        "resume",
        "retry-failed",
        "retry-delayed",
        "restart",
        "remove",
        "drain",
        "delete"
      ]
      for (const change of changes) {
        const statusAt = async (queue: string) => (await send(`queues/${change}`, { queue, id: "a", payload: "1" }))[0]
        assert.deepStrictEqual([await statusAt("emails"), await statusAt("secret")], [200, 403], change)
      }
      const [status, text] = await send("queues/pause", { queue: "audit" })
      assert.strictEqual(status, 403)
      assert.include(text, "the role write for queue:audit")

      for (const name of ["report", "secret"]) void titan.cron.run(name, "0 3 1 1 *", () => {}).catch(() => {})
      await vi.waitUntil(async () => (await titan.cron.list()).length === 2, { timeout: 60_000 })
      const { jobs }: ScheduledJobs = JSON.parse((await send("jobs"))[1])
      assert.deepStrictEqual(jobs.map(({ name }) => name), ["report"])
      assert.deepStrictEqual(
        [(await send("jobs/runs?name=report"))[0], (await send("jobs/runs?name=secret"))[0]],
        [200, 403]
      )
      for (const change of ["pause", "resume", "run", "delete"]) {
        const statusAt = async (name: string) => (await send(`jobs/${change}`, { name }))[0]
        assert.deepStrictEqual([await statusAt("report"), await statusAt("secret")], [200, 403], change)
      }
    })
  }), { tags: "slow" })

it.live("ends the updates of a page when its token is revoked", () =>
  Effect.gen(function*() {
    const { line, token } = Tokens.create("viewer", "read")
    const tokens = new Tokens.Tokens(tokensOf(line))
    const url = yield* DashboardServer.start(new Map(), FakeNode.make("n1"), tokens)
    const text = yield* Effect.promise(async () => {
      const { body } = await fetch(`${url}/ui/cluster`, { headers: { authorization: `Bearer ${token}` } })
      let received = ""
      for await (const part of body?.pipeThrough(new TextDecoderStream()) ?? []) {
        received += part
        if (received.includes("event: view")) tokens.replace([])
      }
      return received
    })
    assert.match(text, /^event: access\ndata: \{"role":"read"\}\n\n/)
    assert.include(text, "event: view")
  }), 10_000)
