/** The errors of the etcd v3 protocol. */
import { assert, it } from "@effect/vitest"
import * as Errors from "../../../src/server/etcd/Errors.ts"
import { Malformed } from "../../../src/services/machine/encoding/Reply.ts"

it("clients send a request again if only upgraded servers know it", () => {
  const codeOf = (reason: "TooNew" | "Unreadable" | "Failed") =>
    Errors.from(new Malformed({ message: "not applied", reason })).code
  assert.deepStrictEqual(
    [codeOf("TooNew"), codeOf("Unreadable"), codeOf("Failed")],
    [Errors.codes.unavailable, Errors.codes.unavailable, Errors.codes.invalidArgument]
  )
})
