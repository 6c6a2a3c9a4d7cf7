/**
 * Input from outside. Each bug removes a check, and the fuzzer of that boundary must find an input
 * that exploits it.
 */
import type { Canary } from "./canaries.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "H1a",
    rule: "input",
    bug: "numbers in messages may be fractions",
    file: "src/layers/wire/MessageCodec.ts",
    find: "const isCounter = (value: number): boolean => Number.isSafeInteger(value) && value >= 0",
    replace: "const isCounter = (value: number): boolean => value >= 0",
    caughtBy: "tests",
    tests: ["test/fuzz/codecs.test.ts"],
    property: /codecs: any bytes are a value or refused/
  },
  {
    id: "H1b",
    rule: "input",
    bug: "a message frame is read beyond its end",
    file: "src/layers/wire/MessageFrame.ts",
    find: "    if (at + bytes > this.#frame.length) throw new FrameError(\"the last one is incomplete\")\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/fuzz/codecs.test.ts"],
    property: /codecs: any bytes are a value or refused/
  },
  {
    id: "H2a",
    rule: "input",
    bug: "a lying leader can replace a committed entry",
    file: "src/domain/Replication.ts",
    find: "  if (first.index <= state.commitIndex) {",
    replace: "  if (first.index < 0) {",
    caughtBy: "tests",
    tests: ["test/fuzz/core.test.ts"],
    property: /core: no message, true or not/
  },
  {
    id: "H2b",
    rule: "input",
    bug: "a voter also grants its vote to a second candidate of the term",
    file: "src/domain/Election.ts",
    find: "const free = state.votedFor === undefined && ",
    replace: "const free = ",
    caughtBy: "tests",
    tests: ["test/fuzz/core.test.ts"],
    property: /core: no message, true or not/
  },
  {
    id: "H3a",
    rule: "input",
    bug: "a server of another cluster is accepted",
    file: "src/layers/peer/connections/InboundPeers.ts",
    find: "  if (clusterId !== inbox.clusterId) {",
    replace: "  if (clusterId === \"\") {",
    caughtBy: "tests",
    tests: ["test/fuzz/peers.test.ts"],
    property: /peers: a caller that keeps to no protocol/
  },
  {
    id: "H4a",
    rule: "input",
    bug: "an unexpected failure of one call is reported for its whole connection",
    file: "src/layers/client-protocol/ClientHttp.ts",
    find: "disableFatalDefects: true",
    replace: "disableFatalDefects: false",
    caughtBy: "tests",
    tests: ["test/fuzz/rpc.test.ts"],
    property: /rpc: a call that makes no sense fails alone/
  },
  {
    id: "H4b",
    rule: "input",
    bug: "a key that is not UTF-8 is read as a different key",
    file: "src/layers/kv/fast-path/Wire.ts",
    find: "{ fatal: true, ignoreBOM: true }",
    replace: "{ ignoreBOM: true }",
    caughtBy: "tests",
    tests: ["test/layers/kv/fast-path/Wire.test.ts"],
    property: /refuses keys that are not UTF-8/
  },
  {
    id: "H5a",
    rule: "input",
    bug: "a request is executed before its body has ended",
    file: "src/server/api/Responses.ts",
    find: "    RequestBody.unread(request),",
    replace: "    Effect.undefined,",
    caughtBy: "tests",
    tests: ["test/fuzz/http.test.ts"],
    property: /http: a request does what it says/
  },
  {
    id: "H6a",
    rule: "input",
    bug: "a record is accepted with a wrong checksum",
    file: "src/layers/storage/wal/Record.ts",
    find: "  if (crc32(body) !== segment.readUInt32BE(at + 20)) {",
    replace: "  if (length < 0) {",
    caughtBy: "tests",
    tests: ["test/fuzz/files.test.ts"],
    property: /files: a directory that opens/
  },
  {
    id: "H6b",
    rule: "input",
    bug: "a starting server loses all but the first entries of its log",
    file: "src/layers/storage/wal/Recovery.ts",
    find: "  const { configuration, entries, hardState, older, prev } = state",
    replace: "  const { configuration, hardState, older, prev } = state\n  const entries = state.entries.slice(0, 3)",
    caughtBy: "tests",
    tests: ["test/fuzz/files.test.ts"],
    property: /files: a directory that opens/
  },
  {
    id: "H7a",
    rule: "input",
    bug: "a command fails without a message",
    file: "src/cli/Program.ts",
    find: "StandardError.print({ _tag: tag ?? \"Failed\", message, outcome, exitCode }, `titan: ${message}`),",
    replace: "Effect.sync(() => void [tag, message, outcome]),",
    caughtBy: "tests",
    tests: ["test/fuzz/commands.test.ts"],
    property: /commands: a command line, a variable or a file/
  }
]
