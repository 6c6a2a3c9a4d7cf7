/** @module-tag slow */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Titan from "./cli/titan.ts"
import { describeWith } from "./tools/describeWith.ts"
import * as Tools from "./tools/Tools.ts"

describeWith(["Node 24"], "titan on an old version of Node", () => {
  it.live("exits with 2, with one line that names the required version", () =>
    Effect.gen(function*() {
      const { code, stderr } = yield* Titan.run(["--version"], { node: Tools.pathOf("Node 24") })
      assert.match(stderr, /^titan needs Node 26\.1 or later, but this is 24\..*\n$/)
      assert.strictEqual(code, 2)
    }))
})
