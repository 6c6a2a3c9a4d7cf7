import { assert, describe, it } from "@effect/vitest"
import * as DevelopmentAdvice from "../../../src/server/start/DevelopmentAdvice.ts"
import { StorageError } from "../../../src/services/Storage.ts"

const refusal = new StorageError({ reason: "Unsupported", path: "state machine", message: "refused", problem: "unfit" })
const ofDev = { TITAN_DEV_FRESH: "type fresh", TITAN_DATA_DIR: "/app/.titan/n1" }

describe("the advice to delete the data", () => {
  it("follows a refusal in the directory that titan dev has created", () => {
    const { message, problem } = DevelopmentAdvice.add(refusal, "/app/.titan/n1", ofDev)
    assert.strictEqual(message, "refused\nThis data belongs to titan dev, so you can delete it instead: type fresh")
    assert.strictEqual(problem, "unfit")
  })

  it("is not given for other data", () => {
    assert.strictEqual(DevelopmentAdvice.add(refusal, "/var/lib/titan", ofDev), refusal)
    for (const TITAN_DEV_FRESH of [undefined, ""]) {
      assert.strictEqual(DevelopmentAdvice.add(refusal, "/app/.titan/n1", { ...ofDev, TITAN_DEV_FRESH }), refusal)
    }
  })

  it("is not given for a failed disk", () => {
    const failure = new StorageError({ reason: "DiskFull", path: "log", message: "full" })
    assert.strictEqual(DevelopmentAdvice.add(failure, "/app/.titan/n1", ofDev), failure)
  })
})
