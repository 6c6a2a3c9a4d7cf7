/** Releases that edit a check or a type without a new version. */
import type { Canary } from "./canaries.ts"

const ofTrust = { caughtBy: "tests", tests: ["test/services/machine/typed/LeaderTrust.test.ts"] } as const
const ofParts = { caughtBy: "tests", tests: ["test/services/machine/compatibility/SharedParts.test.ts"] } as const

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "EDT1",
    rule: "machines",
    bug: "a server skips a command that only its own filter refuses",
    file: "src/services/machine/typed/CommandRunner.ts",
    find: "isTrusted ? decoded(",
    replace: "false ? decoded(",
    ...ofTrust,
    property: /loses no command that the leader has accepted/
  },
  {
    id: "EDT2",
    rule: "machines",
    bug: "a replay of a released level applies a command that its cluster has skipped",
    file: "src/services/machine/typed/LeaderTrust.ts",
    find: "hasFeature({ level: this.#level }, \"leaderChecks\")",
    replace: "true",
    ...ofTrust,
    property: /is applied or not/
  },
  {
    id: "EDT3",
    rule: "machines",
    bug: "a server with an edited check starts beside the others",
    file: "src/services/node/upgrades/DeploymentCheck.ts",
    find: "if (isAgreed && !isRight) return",
    replace: "if (false) return",
    ...ofParts,
    property: /refuses an edited field/
  },
  {
    id: "EDT4",
    rule: "machines",
    bug: "a refused program leaves its schema in the notes, so the former one stops",
    file: "src/services/node/recovery/NodeRecovery.ts",
    find: "if (restored.isInitial) yield* held.release",
    replace: "yield* held.release",
    ...ofParts,
    property: /its former program then runs/
  }
]
