/** Keeps the driver from learning more about typed machines. */
import { assert, describe, it } from "@effect/vitest"
import { assertNone, importsWithin, sources } from "./tree.ts"

const driver = "src/services/node/"

/** The files of the driver that import a machine's internals. Never add one. */
const listed = [
  "RequestStages.ts",
  "apply/Applier.ts",
  "apply/EntryBatch.ts",
  "checksums/Checksums.ts",
  "cluster/FeatureLevels.ts",
  "cluster/Leadership.ts",
  "comparisons/ComparisonVerdict.ts",
  "comparisons/OwnVerdict.ts",
  "own-entries/BatchTimes.ts",
  "own-entries/ConsumerOpenings.ts",
  "own-entries/Forgeries.ts",
  "own-entries/KeyAging.ts",
  "own-entries/KeyRecords.ts",
  "own-entries/MachineClocks.ts",
  "own-entries/MachineOpenings.ts",
  "own-entries/SchemaDeclarations.ts",
  "own-entries/Timelines.ts",
  "reads/Subscriptions.ts",
  "recovery/BinaryFormat.ts",
  "recovery/CheckedReplay.ts",
  "recovery/NodeRecovery.ts",
  "recovery/Replay.ts",
  "recovery/ReplayErrors.ts",
  "recovery/SchemaPurity.ts",
  "requests/CommandAdmission.ts",
  "requests/CommandRegistration.ts",
  "requests/EarlyCommands.ts",
  "upgrades/DeploymentCheck.ts",
  "upgrades/MissedCommands.ts",
  "upgrades/UpgradeCoordinator.ts"
]

const isInternal = (file: string): boolean => /^src\/services\/machine\/(?!interface\/)/.test(file)

const importers = [...importsWithin(sources.filter((file) => file.startsWith(driver)))]
  .filter(([, imports]) => imports.some(isInternal))
  .map(([file]) => file.slice(driver.length))

describe("the driver", () => {
  it("imports a machine's internals in no further file; use services/machine/interface", () => {
    assertNone(importers.filter((file) => !listed.includes(file)))
  })

  it("still imports them in every listed file; remove the others from the list", () => {
    assert.includeMembers(importers, listed)
  })
})
