/** Snapshots that share the pages of databases: bugs that change, lose or copy pages. */
import type { Canary } from "./canaries.ts"

const inStore = { rule: "snapshot", caughtBy: "tests", tests: ["test/layers/storage/pages/PageStore.test.ts"] } as const
const inTransfer = { ...inStore, tests: ["test/layers/storage/pages/Difference.test.ts"] } as const

export const canaries: ReadonlyArray<Canary> = [
  {
    ...inStore,
    id: "PG1",
    bug: "a snapshot gets its name before its pages are synced",
    file: "src/layers/storage/snapshots/PartialSnapshot.ts",
    find: "yield* this.store.sync(yield* this.openPages)",
    replace: "yield* this.openPages",
    property: /survive a power loss/
  },
  {
    ...inStore,
    id: "PG2",
    bug: "the pages of an open snapshot are overwritten",
    file: "src/layers/storage/pages/Run.ts",
    find: "--this.#users === 0",
    replace: "this.#users > 0 && (this.#users = 0) === 0",
    property: /for old readers too/
  },
  {
    ...inStore,
    id: "PG3",
    bug: "a slice keeps its name although a page in its second half has changed",
    file: "src/features/sql/pages/PageVersions.ts",
    find: "changed.get(2 * slice + 1) === 0",
    replace: "true",
    property: /only the pages that have changed/
  },
  {
    ...inStore,
    id: "PG4",
    bug: "the next snapshot shares a page that is known to be damaged",
    file: "src/layers/storage/snapshots/SnapshotSaving.ts",
    find: "damaged.has(slot)",
    replace: "false",
    property: /is written again after/
  },
  {
    ...inStore,
    id: "PG5",
    bug: "a page is shared after a restart without a check",
    file: "src/layers/storage/pages/SharedSnapshot.ts",
    find: `"Unverified"`,
    replace: `"Verified"`,
    property: /is not shared after a restart/
  },
  {
    ...inStore,
    id: "PG6",
    bug: "a decorator of the storage gets stand-ins instead of pages",
    file: "src/services/adapters/NodeStorage.ts",
    find: "offer.content !== given",
    replace: "false",
    property: /to a decorator/
  },
  {
    ...inStore,
    id: "PG7",
    bug: "pages are shared at a level that earlier versions must read",
    file: "src/support/Features.ts",
    find: "sharedPages: 5",
    replace: "sharedPages: 4",
    property: /stay whole below/
  },
  {
    ...inTransfer,
    id: "PG8",
    bug: "a follower that restarts forgets the pages of an interrupted transfer",
    file: "src/layers/storage/pages/Claims.ts",
    find: "if (entries === undefined) return",
    replace: "if (true) return",
    property: /after an interruption/
  },
  {
    ...inTransfer,
    id: "PG9",
    bug: "a follower takes the CRC of a snapshot for granted",
    file: "src/layers/wire/SnapshotFormat.ts",
    find: "if (trailer.readUInt32BE(6) !== crc)",
    replace: "if (false)",
    property: /refuses a difference/
  },
  {
    ...inStore,
    id: "PG10",
    bug: "a commit doesn't count as a change of its pages",
    file: "src/features/sql/pages/PageLedger.ts",
    find: "this.#versions.onChanged(number)",
    replace: "void number",
    tests: ["test/features/sql/pages/PageVersions.test.ts"],
    property: /renames the slices/
  },
  {
    ...inStore,
    id: "PG11",
    bug: "a changed page replaces its neighbour in a stored slice",
    file: "src/layers/storage/pages/Run.ts",
    find: "firstWhole + position",
    replace: "position",
    property: /only the pages that have changed/
  }
]
