import { afterEach, assert, it, vi } from "@effect/vitest"
import { callLine, describeMachine, type Procedure, runQuery } from "../../../src/ui/dashboard/machines/Calls.ts"

afterEach(() => void vi.unstubAllGlobals())

it("tells a typed failure from an error of Titan with the same status and fields", async () => {
  const body = { _tag: "NotFound", message: "no lamp" }
  const answerWith = (headers: Record<string, string>) => {
    vi.stubGlobal("fetch", () => Promise.resolve(Response.json(body, { status: 404, headers })))
    return runQuery("shop", "Stock", "{}")
  }
  assert.deepStrictEqual(await answerWith({}), { kind: "problem", text: "no lamp" })
  assert.deepStrictEqual(await answerWith({ "titan-failure": "typed" }), {
    kind: "failure",
    text: JSON.stringify(body, null, 2)
  })
})

it("keeps names within their segment of the path, and asks in a way that no command accepts", async () => {
  vi.stubGlobal("fetch", (path: string) => Promise.resolve(Response.json(path)))
  assert.strictEqual((await runQuery("a/b", "c?d", "")).text, `"ui/v1/machines/a%2Fb/c%3Fd?consistency=linearizable"`)
})

it("quotes the line of a command for the shell", () => {
  const pay: Procedure = {
    name: "Pay $x",
    kind: "command",
    role: "write",
    hasKey: false,
    payload: null,
    success: {},
    error: null
  }
  assert.strictEqual(callLine("shop", pay, ["http://127.0.0.1:7101"]), "titan machine call shop 'Pay $x'")
  assert.strictEqual(
    callLine("shop", { ...pay, payload: { enum: ["it's -- so"] } }, ["http://127.0.0.1:9"]),
    String.raw`titan machine call shop 'Pay $x' '"it'\''s -- so"' --endpoint http://127.0.0.1:9`
  )
})

it("finds no procedures at a leader without the route, and reports other errors", async () => {
  const answerWith = (status: number) => {
    vi.stubGlobal("fetch", () => Promise.resolve(Response.json({ message: "no leader" }, { status })))
    return describeMachine("shop").catch(({ message }: Error) => message)
  }
  assert.isUndefined(await answerWith(403))
  assert.isUndefined(await answerWith(404))
  assert.strictEqual(await answerWith(503), "no leader")
})
