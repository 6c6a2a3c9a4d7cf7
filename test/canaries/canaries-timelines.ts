/** Timelines: bugs that let clients take a restored or new cluster for the one that they know. */
import type { Canary } from "./canaries.ts"

const state = ["test/layers/kv/store/Timeline.test.ts"]
const cluster = ["test/services/RaftNodeTimelines.test.ts"]

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "TL1a",
    rule: "timelines",
    bug: "each leader that writes the command begins another timeline",
    file: "src/layers/kv/store/Timeline.ts",
    find: "if (timeline?.clusterId === clusterId) return timeline",
    replace: "",
    caughtBy: "tests",
    tests: state,
    property: /begins once in each cluster/
  },
  {
    id: "TL1b",
    rule: "timelines",
    bug: "an upgrade in place counts as a restore, and ends all leases",
    file: "src/layers/kv/store/Timeline.ts",
    find: "timeline === undefined && (yield* isContinued(state, index))",
    replace: "false",
    caughtBy: "tests",
    tests: state,
    property: /loses nothing when a cluster is upgraded/
  },
  {
    id: "TL1c",
    rule: "timelines",
    bug: "a new cluster takes commands before its timeline begins",
    file: "src/services/node/own-entries/Timelines.ts",
    find: "    if (!this.needsBatch(state)) return this.#mustWait(state) ? \"TooEarly\" : []\n",
    replace: "    if (state.term > 0) return []\n",
    caughtBy: "tests",
    tests: cluster,
    property: /whose last member connects a moment later/
  },
  {
    id: "TL1d",
    rule: "timelines",
    bug: "leases from a backup can be renewed",
    file: "src/layers/kv/machine/Requests.ts",
    find: "(grants.get(lease)?.revision ?? 0) >= (timeline?.revision ?? 0)",
    replace: "grants.get(lease) !== undefined",
    caughtBy: "tests",
    tests: state,
    property: /renews only leases that were granted in it/
  },
  {
    id: "TL1e",
    rule: "timelines",
    bug: "a watch goes on from a position of a lost cluster",
    file: "src/layers/kv/watches/Watcher.ts",
    find: "if (clusterId !== undefined && clusterId !== place.clusterId) return \"elsewhere\"",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/storage/backups/RestoredTimeline.test.ts"],
    property: /numbers, positions and leases of the lost cluster are refused/
  },
  {
    id: "TL1f",
    rule: "timelines",
    bug: "a server that starts from a snapshot has no timeline",
    file: "src/layers/kv/store/Snapshots.ts",
    find: "state.timeline = timeline",
    replace: "",
    caughtBy: "tests",
    tests: state,
    property: /is part of a snapshot/
  },
  {
    id: "TL1g",
    rule: "timelines",
    bug: "any client can begin a timeline, which ends all leases",
    file: "src/services/node/own-entries/Timelines.ts",
    find: "this.#parts.machine.timelines?.isBeginning(command) === true ? Reply.unreadable : undefined",
    replace: "undefined",
    caughtBy: "tests",
    tests: cluster,
    property: /is begun by no client/
  },
  {
    id: "TL2",
    rule: "timelines",
    bug: "the size of an answer in the session table depends on the text of a failure",
    file: "src/layers/kv/full-path/Messages.ts",
    find: "level >= firstLevel.fixedSizeFailures || result._tag === \"Timeline\"",
    replace: "result._tag === \"Timeline\"",
    caughtBy: "tests",
    tests: ["test/layers/kv/full-path/FixedText.test.ts"],
    property: /has the same size whatever its text/
  }
]
