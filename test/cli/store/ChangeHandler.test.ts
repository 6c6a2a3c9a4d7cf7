/** Tests what the command of `titan watch PREFIX -- COMMAND` gets, with real shells. */
import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import * as ChangeHandler from "../../../src/cli/store/ChangeHandler.ts"
import { encodeKey } from "../../../src/layers/kv/client/KeyRange.ts"
import { readable } from "../../../src/layers/kv/client/ReadableValue.ts"
import type { Change } from "../../../src/layers/kv/KeyValueClient.ts"
import { directory } from "../titan.ts"

const put: Change = readable({
  type: "put",
  key: "a b",
  keyBytes: encodeKey("a b"),
  value: Uint8Array.of(0, 255, 10),
  revision: 9,
  createRevision: 9,
  version: 1,
  lease: 0,
  previous: undefined,
  position: "9"
})

const deletion: Change = {
  type: "delete",
  key: "",
  keyBytes: Uint8Array.of(255),
  revision: 10,
  previous: undefined,
  position: "10"
}

/** Returns what a shell gets on its standard input, and in its variables. */
const received = Effect.fnUntraced(function*(change: Change, input?: string) {
  const path = yield* directory
  const script =
    "cat > \"$0/in\"; printf '%s' \"$TITAN_WATCH_TYPE|$TITAN_WATCH_REVISION|$TITAN_WATCH_KEY|$TITAN_WATCH_KEY_BASE64\" > \"$0/env\""
  yield* ChangeHandler.run(["sh", "-c", script, path], change, input)
  return [readFileSync(join(path, "in")), readFileSync(join(path, "env"), "utf8")] as const
}, Effect.scoped)

describe("the command for a change", () => {
  it.live("gets the value as bytes and the key in a variable, or the whole change as JSON", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* received(put), [Buffer.of(0, 255, 10), "put|9|a b|"])
      assert.deepStrictEqual(yield* received(deletion), [Buffer.of(), "delete|10||/w=="])
      assert.deepStrictEqual(yield* received(put, "{}"), [Buffer.from("{}\n"), "put|9|a b|"])
    }).pipe(Effect.provide(NodeServices.layer)))

  it.live("may ignore a large value", () =>
    ChangeHandler.run(["true"], readable({ ...put, value: new Uint8Array(1 << 20) }), undefined)
      .pipe(Effect.provide(NodeServices.layer)))

  it.live("ends the watch if it fails or does not exist, and the error says how to repeat the change", () =>
    Effect.gen(function*() {
      const failed = yield* Effect.flip(ChangeHandler.run(["sh", "-c", "exit 3"], put, undefined))
      assert.strictEqual(
        failed.message,
        "sh ended with exit code 3 for the change of a b, and the watch has ended. To repeat this change, add --from 9"
      )
      const missing = yield* Effect.flip(ChangeHandler.run(["./no-such-command"], put, undefined))
      assert.match(missing.message, /^\.\/no-such-command could not be run .*add --from 9$/)
    }).pipe(Effect.provide(NodeServices.layer)))
})
