/** Runs the published contract on one of Titan's own storages. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { StorageError } from "../../src/services/Storage.ts"
import { session, type StorageLayer } from "../../src/testing/contracts/StorageCalls.ts"
import * as StorageContract from "../../src/testing/contracts/StorageContract.ts"
import { refusesMisuse } from "./misuse.ts"

export {
  entriesOf,
  entryAt,
  initial,
  plain,
  reopen,
  session,
  writeOf
} from "../../src/testing/contracts/StorageCalls.ts"

/** A new, empty storage of cluster `c1`. */
export interface Harness {
  readonly layer: StorageLayer
}

export const storageContract = (
  title: string,
  makeHarness: Effect.Effect<Harness, StorageError, Scope.Scope>,
  seeds: number
) =>
  describe(`Storage contract: ${title}`, () => {
    const create = Effect.map(makeHarness, ({ layer }) => layer)
    for (const { group, name, run } of StorageContract.checks(() => create, { seeds, timeout: "50 seconds" })) {
      it.live(name, () => run, { tags: group === "walks" ? ["slow"] : [] })
    }
    refusesMisuse(create)

    it.live("it has the optional members that the contract checks", () =>
      Effect.gen(function*() {
        const { begin, machineNotes, prepareSnapshot, verdictNotes } = yield* session(yield* create, Effect.succeed)
        assert.notInclude([begin, machineNotes, prepareSnapshot, verdictNotes], undefined)
      }))
  })
