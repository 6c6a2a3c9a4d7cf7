/**
 * Limits (`http/ConnectionLimits.ts`, `connections/UnidentifiedPeers.ts`, `PendingRequests.ts`) and
 * the effects of defects.
 */
import type { Canary } from "./canaries.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "W4a",
    rule: "limits",
    bug: "servers of the cluster count as clients, so many clients can lock them out",
    file: "src/layers/http/ConnectionLimits.ts",
    find: "const isCaller = requestPath(request) === RpcPaths.peerPath",
    replace: "const isCaller = requestPath(request) === \"\"",
    caughtBy: "tests",
    tests: ["test/layers/http/ConnectionLimits.test.ts"],
    property: /take no place from servers of the cluster/
  },
  {
    id: "W4k",
    rule: "limits",
    bug: "any connection to the path for servers counts as a server",
    file: "src/layers/http/ConnectionLimits.ts",
    find: "    this.#become(entry, \"surplus\")\n    this.#limitUnidentified(entry)\n",
    replace: "    this.#become(entry, \"peer\")\n",
    caughtBy: "tests",
    tests: ["test/layers/http/ConnectionLimitsUpgrades.test.ts"],
    property: /takes no place from servers/
  },
  {
    id: "W4l",
    rule: "limits",
    bug: "a connection never frees its place after an upgrade request that got an HTTP answer",
    file: "src/layers/http/ConnectionLimits.ts",
    find: "    stream.resume()\n",
    replace: "    entry.upgraded.leftMs = Infinity\n",
    caughtBy: "tests",
    tests: ["test/layers/http/ConnectionLimitsUpgrades.test.ts"],
    property: /gives its place back/
  },
  {
    id: "W4b",
    rule: "limits",
    bug: "a client that does not read its answers stays connected",
    file: "src/layers/http/ConnectionLimits.ts",
    find: "      if (entry.stream.writableLength > 0) this.cut(entry.stream)\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/http/ConnectionLimits.test.ts"],
    property: /is disconnected when nothing has moved for long enough/
  },
  {
    id: "W4c",
    rule: "limits",
    bug: "one HTTP connection may have any number of pending requests",
    file: "src/layers/http/ConnectionLimits.ts",
    find: "if (entry.underWay >= this.limits.requestsMax) return \"Overloaded\"",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/http/ConnectionLimits.test.ts"],
    property: /has a limited number of requests in flight/
  },
  {
    id: "W4d",
    rule: "limits",
    bug: "the number of unidentified callers has no limit",
    file: "src/layers/peer/connections/UnidentifiedPeers.ts",
    find: "    if (oldest !== undefined && this.#all.size > unintroducedMax) this.#end(oldest)\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/peer/connections/UnidentifiedPeers.test.ts"],
    property: /is disconnected to make room for a later one/
  },
  {
    id: "W4e",
    rule: "limits",
    bug: "connections that arrive together are all set up in one turn of the event loop",
    file: "src/layers/peer/connections/UnidentifiedPeers.ts",
    find: "      Effect.andThen(this.#turns.wait),\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/layers/peer/connections/UnidentifiedPeers.test.ts"],
    property: /are served one per turn of the event loop/
  },
  {
    id: "W4f",
    rule: "limits",
    bug: "waiting requests are limited by number but not by size",
    file: "src/services/node/waiting/PendingRequests.ts",
    find: " || this.#freeBytes <= 0",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/node/waiting/PendingRequests.test.ts"],
    property: /are bounded by number and by bytes/
  },
  {
    id: "W4g",
    rule: "limits",
    bug: "a cluster accepts any number of members",
    file: "src/domain/Membership.ts",
    find: "tooMany(state, next) ?? ",
    replace: "",
    caughtBy: "tests",
    tests: ["test/domain/MembershipReconfigure.test.ts"],
    property: /are refused, learners as well as voters/
  },
  {
    id: "W5a",
    rule: "defects",
    bug: "a defect in the receiver closes the connection of the messages",
    file: "src/layers/peer/RaftHttp.ts",
    find: "      return lost(defect)\n",
    replace: "      throw defect\n",
    caughtBy: "tests",
    tests: ["test/layers/http/DefectReporter.test.ts"],
    property: /over a WebSocket loses only these, and gets the next ones/
  },
  {
    id: "W5b",
    rule: "defects",
    bug: "a defect in a handler ends all calls of its connection",
    file: "src/layers/client-protocol/ClientHttp.ts",
    find: "disableFatalDefects: true",
    replace: "disableFatalDefects: false",
    caughtBy: "tests",
    tests: ["test/layers/http/DefectReporter.test.ts"],
    property: /over a WebSocket fails its call alone/
  },
  {
    id: "W6a",
    rule: "limits",
    bug: "a burst of commands enters the log at once, whatever the free memory",
    file: "src/services/node/memory/BurstLimit.ts",
    find: "return this.#waiting + count <= this.#max",
    replace: "return count > 0",
    caughtBy: "tests",
    tests: ["test/services/node/requests/HeldBursts.test.ts"],
    property: /a burst enters the log in steps/
  }
]
