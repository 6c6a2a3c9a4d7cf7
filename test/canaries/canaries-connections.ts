/**
 * Connections between servers (`SocketConnection.ts`, `connections/InboundPeers.ts`) and of clients
 * (`RequestBatcher.ts`).
 */
import type { Canary } from "./canaries.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "W2a",
    rule: "connection",
    bug: "messages on a peer's old connection are accepted after it has opened a new one",
    file: "src/layers/peer/connections/InboundPeers.ts",
    find: "    callers.delete(tokenOf.get(peer) ?? \"\")\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/peer/TransportSocket.test.ts"],
    property: /closes at the next hello of the same server/
  },
  {
    id: "W2b",
    rule: "connection",
    bug: "a caller waits forever for an answer that does not come",
    file: "src/layers/peer/connections/KeepAlive.ts",
    find: "if (hearing.isAwaited) return yield* new Cause.TimeoutError(\"ping timeout\")",
    replace: "if (hearing.isAwaited) { yield* Effect.sleep(1000); continue }",
    caughtBy: "tests",
    tests: ["test/layers/peer/TransportSocket.test.ts"],
    property: /closes when the server stops answering/
  },
  {
    id: "W2c",
    rule: "connection",
    bug: "a server does not check whether a caller is still there",
    file: "src/layers/peer/connections/KeepAlive.ts",
    find: "yield* Effect.forkScoped(Effect.ignore(ask()), { startImmediately: true })",
    replace: "yield* Effect.sleep(1000)",
    caughtBy: "tests",
    tests: ["test/layers/peer/TransportSocket.test.ts"],
    property: /is pinged again and again while it is idle/
  },
  {
    id: "W2d",
    rule: "connection",
    bug: "unsent messages are kept for a peer that reads nothing",
    file: "src/layers/peer/connections/SocketConnection.ts",
    find: "  yield* Effect.addFinalizer(() => Effect.ignore(writer.write(new Socket.CloseEvent(1000))))\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/peer/TransportSocket.test.ts"],
    property: /closes with its caller's scope if the server stops reading/
  },
  {
    id: "W2e",
    rule: "connection",
    bug: "a caller may send large messages before it has identified itself",
    file: "src/layers/peer/connections/SocketConnection.ts",
    find: "framed(socket, PeerFrames.introductionBytesMax)",
    replace: "framed(socket, WebSocketRoute.frameBytesMax)",
    caughtBy: "tests",
    tests: ["test/layers/peer/TransportSocket.test.ts"],
    property: /accepts nothing longer than an introduction/
  },
  {
    id: "W2f",
    rule: "connection",
    bug: "a new server doesn't call back a leader that its list lacks",
    file: "src/layers/peer/outbound/Outboxes.ts",
    find: "state.isNew() ? Effect.asVoid(open(peer)) : undefined",
    replace: "undefined",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/Addresses.test.ts"],
    property: /only a new server calls back/
  },
  {
    id: "W3a",
    rule: "callers",
    bug: "answered batches count as in flight, so the next one is never sent",
    file: "src/services/client/RequestBatcher.ts",
    find: "    this.#underWay -= batch.items.length\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/client-protocol/RaftClientHttpReads.test.ts"],
    property: /a read's consistency reaches the node/
  },
  {
    id: "WD1",
    rule: "connection",
    bug: "a disk replaces a known one although it has not joined later",
    file: "src/layers/peer/membership/PeerDisks.ts",
    find: "if (index <= (since.get(one) ?? 0)) continue",
    replace: "if (index < (since.get(one) ?? 0)) continue",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/DiskReports.test.ts"],
    property: /refuses a disk that has not joined later/
  },
  {
    id: "WD2",
    rule: "connection",
    bug: "a server of another cluster with the same id replaces a known disk",
    file: "src/layers/peer/membership/PeerDisks.ts",
    find: "const isRelated = this.haveMet(id, diskId, report.disks, own)",
    replace: "const isRelated = true",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/DiskReports.test.ts"],
    property: /has met none of the same disks/
  },
  {
    id: "WD3",
    rule: "connection",
    bug: "a server that was down spreads a former disk",
    file: "src/layers/peer/membership/PeerDisks.ts",
    find: " && sinceOf(report, one) >= this.sinceOf(one)",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/DiskReports.test.ts"],
    property: /learn it again from a report/
  },
  {
    id: "WD4",
    rule: "connection",
    bug: "the report of an old addition makes a server forget a member's disk",
    file: "src/layers/peer/membership/PeerDisks.ts",
    find: "(this.#shownUntil.get(met) ?? configurationIndex) > index",
    replace: "false",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/DiskReports.test.ts"],
    property: /its own log has passed/
  },
  {
    id: "WD5",
    rule: "connection",
    bug: "a later index lifts a tombstone",
    file: "src/layers/peer/membership/PeerDisks.ts",
    find: "else if (met !== tombstoneOf(its)) disks",
    replace: "else disks",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/DiskReports.test.ts"],
    property: /keeps the tombstone/
  },
  {
    id: "WD6",
    rule: "connection",
    bug: "a voter that has lost its disk claims to have joined",
    file: "src/layers/peer/membership/DiskReports.ts",
    find: "!Configuration.isVoter(after.configurations.along[0].configuration, id)",
    replace: "true",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/DiskReports.test.ts"],
    property: /votes in its first snapshot/
  },
  {
    id: "WD7",
    rule: "connection",
    bug: "a follower that is behind stops a server that waits to be added",
    file: "src/layers/peer/membership/OwnDisk.ts",
    find: " && !isDecisive",
    replace: " && false",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/DiskReports.test.ts"],
    property: /stops only for the leader/
  },
  {
    id: "WD8",
    rule: "connection",
    bug: "a server that was just added believes a lagging member that it was removed",
    file: "src/layers/peer/membership/Removal.ts",
    find: "index > latestIndex && ",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/Removal.test.ts"],
    property: /lags behind its addition/
  },
  {
    id: "WD9",
    rule: "connection",
    bug: "a disk that one server has wrongly believed replaces the right one on the others",
    file: "src/layers/peer/membership/PeerDisks.ts",
    find: "(this.#shownUntil.get(met) ?? configurationIndex) > index",
    replace: "its === undefined && configurationIndex > index",
    caughtBy: "tests",
    tests: ["test/layers/peer/membership/DiskReports.test.ts"],
    property: /against a report of another one/
  }
]
