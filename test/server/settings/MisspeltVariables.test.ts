import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { vi } from "vitest"
import * as Commands from "../../../src/cli/Commands.ts"
import * as Setting from "../../../src/cli/settings/Setting.ts"
import { Archive } from "../../../src/features/archive/Archive.ts"
import * as EnvironmentSettings from "../../../src/server/EnvironmentSettings.ts"
import * as Server from "../../../src/server/Server.ts"
import { problem } from "../../../src/server/settings/MisspeltVariables.ts"
import { run, runHere } from "../../cli/titan.ts"
import { single, withTokens } from "../singleServer.ts"

describe("a variable that is no setting", () => {
  it.each([
    ["TITAN_BACKUP_PATH", "TITAN_BACKUP_DIR"],
    ["TITAN_BACKUPDIR", "TITAN_BACKUP_DIR"],
    ["TITAN_BACKUPS", "TITAN_BACKUP_DIR"],
    ["TITAN_ARCHIVE_URL", "TITAN_ARCHIVE"],
    ["TITAN_S3_BUCKET", "TITAN_ARCHIVE"],
    ["TITAN_PEER", "TITAN_PEERS"],
    ["TITAN_JOINS", "TITAN_JOIN"],
    ["TITAN_JOIN_URL", "TITAN_JOIN"],
    ["TITAN_AUTO_BACKUP", "TITAN_BACKUP_DIR"],
    ["TITAN_SNAPSHOT_PATH", "TITAN_BACKUP_DIR"],
    ["titan_backup_dir", "TITAN_BACKUP_DIR"],
    ["TITANARCHIVE", "TITAN_ARCHIVE"],
    ["TITAN_TOKENS_FILE", "TITAN_TOKENS"],
    ["TITAN_ACCESS_TOKENS", "TITAN_TOKENS"],
    ["TITAN_TOKEN_PATH", "TITAN_TOKENS"],
    ["TITAN_TOKENFILE", "TITAN_TOKENS"],
    ["TITAN_CONFIG_FILE", "TITAN_CONFIG"]
  ])("is refused if it is %s, which resembles %s", (name, meant) => {
    assert.include(problem({ [name]: "x" }, {}, true), `${name} is no setting; did you mean ${meant}?`)
  })

  it("is accepted if the similar setting has a value, or if it belongs to a program or to Kubernetes", () => {
    const environment = { TITAN_ARCHIVE_URL: "x", TITAN_URL: "x", TITAN_PEERS_PORT: "tcp://127.0.0.1:1", PEER: "x" }
    assert.isUndefined(problem(environment, { archive: "/archive" }))
    assert.isUndefined(problem({ TITAN_CONFIG_FILE: "x", TITANIUM_BACKUP_DIR: "x" }, {}))
  })

  it("is accepted if it holds a client's token, or if Titan sets it for the commands that it runs", () => {
    assert.isUndefined(problem({ TITAN_TOKEN_APP: "x", TITAN_JOB_ID: "x" }, {}))
  })

  it.live("is accepted if it resembles TITAN_ARCHIVE, and the program has an archive of its own", () =>
    Effect.gen(function*() {
      yield* Effect.acquireRelease(
        Effect.sync(() => vi.stubEnv("TITAN_ARCHIVE_BUCKET", "shop")),
        () => Effect.sync(() => vi.unstubAllEnvs())
      )
      const { description } = yield* EnvironmentSettings.read({ archive: Layer.effect(Archive, Effect.never) })
      assert.isDefined(description.archive)
    }))

  it("is accepted if another command of titan reads it", async () => {
    await Commands.loadAll()
    assert.isUndefined(problem(Object.fromEntries(Setting.all().map(({ variable }) => [variable, "x"])), {}, true))
  })

  it.live("is refused if it is a client's variable, but names the server's tokens file", () =>
    Effect.gen(function*() {
      const { tokens } = yield* withTokens
      assert.include(problem({ TITAN_TOKEN: tokens }, {}), "did you mean TITAN_TOKENS?")
      const { directory, peers } = yield* single
      const server = ["serve", "--id", "n1", "--peer", `n1=${peers.n1}`, "--data-dir", directory]
      assert.include((yield* runHere([...server, "--token-file", tokens])).stderr, "as --tokens (TITAN_TOKENS)")
      assert.include((yield* Effect.flip(EnvironmentSettings.read({ tokenFile: tokens }))).message, "(TITAN_TOKENS)")
    }))

  it.live("stops titan serve and Server.layerConfig", () =>
    Effect.gen(function*() {
      const peers = { n1: "http://127.0.0.1:7101" }
      const { code, stderr } = yield* run(["serve", "--id", "n1", "--peer", `n1=${peers.n1}`, "--print-config"], {
        env: { TITAN_BACKUP_PATH: "/backups" }
      })
      assert.strictEqual(code, 2)
      assert.include(stderr, "TITAN_BACKUP_PATH is no setting")
      yield* Effect.acquireRelease(
        Effect.sync(() => vi.stubEnv("TITAN_BACKUP_PATH", "/backups")),
        () => Effect.sync(() => vi.unstubAllEnvs())
      )
      const error = yield* Effect.flip(Effect.provide(Effect.void, Server.layerConfig({ id: "n1", peers })))
      assert.include(error.message, "TITAN_BACKUP_PATH is no setting")
    }))
})
