/** @module-tag slow */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { createServer, type ServerResponse } from "node:http"
import { join } from "node:path"
import { request, serve, ShopLive } from "../../server/api/routes/shop.ts"
import * as Titan from "../titan.ts"

const at = (...urls: ReadonlyArray<string>) => (...args: ReadonlyArray<string>) =>
  Titan.runHere(["machine", ...args], { TITAN_ENDPOINTS: urls.join(","), TITAN_TIMEOUT_MS: "30000" })

it.live("an operator lists and calls procedures at any server", () =>
  Effect.gen(function*() {
    const root = yield* Titan.directory
    const port = yield* Titan.freePorts(3)
    const peers = { n1: `http://127.0.0.1:${port}`, n2: `http://127.0.0.1:${port + 1}` }
    yield* Effect.forEach(
      Object.keys(peers),
      (id) => serve({ id, peers, machines: { shop: ShopLive }, directory: join(root, id) }),
      { concurrency: "unbounded" }
    )
    const titan = at(`http://127.0.0.1:${port + 2}`, peers.n1)
    assert.strictEqual((yield* titan("call", "shop", "Stock")).stdout, "10")
    assert.strictEqual((yield* at(peers.n1)("call", "shop", "Add", "{\"count\":1}")).stdout, "11")
    assert.strictEqual((yield* at(peers.n2)("call", "shop", "Add", "{\"count\":1}")).stdout, "12")
    assert.match((yield* titan("list")).stdout, /^shop +1 +Buy, Add, Reset, Seal +Stock, Größe \/ Echo$/m)
    assert.match((yield* titan("list", "shop")).stdout, /^Buy +command +write +yes +order, count\?$/m)
    const described = JSON.parse((yield* titan("list", "shop", "--json")).stdout)
    assert.deepStrictEqual(described, (yield* request(`${peers.n1}/v1/machines/shop`)).json)

    const file = join(root, "payload.json")
    const pin = "\u001b[2J\u009b"
    writeFileSync(file, `\ufeff${JSON.stringify({ at: "2020-05-01", pin, box: {} })}\r\n`)
    const echo = yield* titan("call", "shop", "Größe / Echo", "--file", file)
    assert.deepStrictEqual(JSON.parse(echo.stdout), { year: 2020, pin, count: "1" })
    assert.notMatch(echo.stdout.replaceAll("\n", ""), /\p{Cc}/u)

    writeFileSync(file, "{\n\"count\": \"hunter2\",\n}")
    const { stderr: misprint } = yield* titan("call", "shop", "Add", "--file", file)
    assert.include(misprint, "not valid JSON (line 3 column 1)")
    assert.notMatch(misprint, /--file|hunter2/)

    const soldOut = yield* titan("call", "shop", "Buy", "{\"order\":\"a\",\"count\":99}", "--json")
    assert.deepStrictEqual([soldOut.code, soldOut.stdout], [3, "{\"_tag\":\"SoldOut\",\"left\":\"12\"}"])
    const refusals: ReadonlyArray<readonly [line: string, code: number, text: string]> = [
      ["list shp", 3, "did you mean shop?"],
      ["call shop add", 3, "not applied: shop has no procedure \"add\"; did you mean Add?"],
      ["call shop Add {\"cont\":1}", 2, "did you mean count?"],
      ["call shop Add {count:hunter2}", 2, "not valid JSON"],
      ["call shop Add {\"count\":1,\"count\":2}", 2, "occurs twice"],
      ["call shop Add {\"count\":13}", 1, "not applied: the state machine failed"],
      ["call shop Buy {\"order\":\"a\"}", 2, "has run already"],
      ["call shop Add {} --file x", 2, "either"],
      ["call shop ..", 2, "is no name"]
    ]
    for (const [line, expected, text] of refusals) {
      const { code, stderr } = yield* titan(...line.split(" "))
      assert.deepStrictEqual([code, stderr.includes(text), stderr.includes("hunter2")], [expected, true, false], stderr)
    }
    assert.strictEqual((yield* titan("call", "shop", "Stock")).stdout, "12")
  }))

const list = { machines: [{ name: "shop", version: 1, commands: ["Add"], queries: ["Stock"] }] }

const faults = {
  "a lost connection": (response: ServerResponse) => response.destroy(),
  "a proxy's 503": (response: ServerResponse) => response.writeHead(503).end("busy"),
  "OutcomeUnknown": (response: ServerResponse) =>
    response.writeHead(504).end(JSON.stringify({ _tag: "OutcomeUnknown", outcome: "unknown" })),
  "NoLeader": (response: ServerResponse) =>
    response.writeHead(503).end(JSON.stringify({ _tag: "NoLeader", outcome: "not-applied" }))
}

it.live.each(Object.entries(faults))(
  "after %s, a call is repeated only if that is safe",
  ([name, fail]) =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(1)
      const calls: Array<string | undefined> = []
      const server = createServer(({ method, url }, response) => {
        if (method === "GET") return void response.end(JSON.stringify(list))
        const isFirst = !calls.includes(url)
        calls.push(url)
        return void (isFirst ? fail(response) : response.end("7"))
      })
      yield* Effect.acquireRelease(
        Effect.callback<void>((resume) => void server.listen(port, "127.0.0.1", () => resume(Effect.void))),
        () => Effect.sync(() => server.close().closeAllConnections())
      )
      const titan = at(`http://127.0.0.1:${port}`)
      const { code, stderr } = yield* titan("call", "shop", "Add", "--json")
      const found = [code, calls.length, stderr && JSON.parse(stderr).outcome]
      assert.deepStrictEqual(found, name === "NoLeader" ? [0, 2, ""] : [1, 1, "unknown"])
      assert.strictEqual((yield* titan("call", "shop", "Stock")).stdout, "7")
    })
)
