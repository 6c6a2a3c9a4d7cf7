/**
 * PostgreSQL on loopback with default settings, which include a sync of its log before every
 * acknowledgement. With three servers, one of two standbys must have synced it too, as in Raft.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { spawn, spawnSync } from "node:child_process"
import { randomBytes } from "node:crypto"
import { chmodSync, chownSync, existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"

export class Missing extends Data.TaggedError("Missing")<{ readonly message: string }> {}

const needed = "this benchmark needs PostgreSQL, in the Debian package postgresql: " +
  "apt-get install --no-install-recommends postgresql"

export interface Postgres {
  readonly url: string
  readonly version: string
  readonly pid: number
  /**
   * Collects the statistics that the query planner needs. The server does so by itself once a
   * minute, which is too late for a short benchmark.
   */
  readonly analyze: Effect.Effect<void, Missing>
}

/** Debian keeps the programs of each version in a directory that is not in `PATH`. */
const programs = (): string => {
  const all = "/usr/lib/postgresql"
  const versions = existsSync(all) ? readdirSync(all).filter((name) => existsSync(join(all, name, "bin/initdb"))) : []
  const newest = versions.toSorted((a, b) => Number(b) - Number(a))[0]
  return newest === undefined ? "" : join(all, newest, "bin")
}

/** Returns the id of the user `postgres` (`-u`) or its group (`-g`), or `NaN` if it is missing. */
const idOf = (option: "-u" | "-g"): number => {
  const { status, stdout } = spawnSync("id", [option, "postgres"], { encoding: "utf8" })
  return status === 0 ? Number(stdout) : Number.NaN
}

/** PostgreSQL refuses to run as root. Its Debian package creates the user `postgres` for it. */
const unprivileged = (): { readonly uid?: number; readonly gid?: number } => {
  if (process.getuid?.() !== 0) return {}
  return { uid: idOf("-u"), gid: idOf("-g") }
}

/** Runs a program of PostgreSQL, and returns its output. */
const run = (name: string, flags: ReadonlyArray<string>): Effect.Effect<string, Missing> =>
  Effect.suspend(() => {
    const done = spawnSync(join(programs(), name), flags, { ...unprivileged(), cwd: "/", encoding: "utf8" })
    const message = `${name} failed: ${done.error?.message ?? done.stderr + done.stdout}`
    return done.status === 0 ? Effect.succeed(done.stdout.trim()) : Effect.fail(new Missing({ message }))
  })

const patiently = { schedule: Schedule.spaced(100), times: 200 }

/** Starts the server of a data directory, which ends when the scope closes. */
const serve = Effect.fnUntraced(function*(data: string, setting: string) {
  const port = String(yield* LocalCluster.freePorts(1))
  const flags = ["-D", data, "-p", port, "-h", "127.0.0.1", "-k", "", "-c", setting]
  const { pid = 0 } = yield* Effect.acquireRelease(
    Effect.sync(() => spawn(join(programs(), "postgres"), flags, { ...unprivileged(), cwd: "/", stdio: "ignore" })),
    // SIGQUIT also ends the processes of the connections.
    (child) => LocalCluster.stopped(child, "SIGQUIT")
  )
  yield* Effect.retry(run("pg_isready", ["-h", "127.0.0.1", "-p", port]), patiently)
  return { pid, port }
})

const addStandbys = Effect.fnUntraced(function*(home: string, url: string) {
  for (const name of ["s1", "s2"]) {
    yield* run("pg_basebackup", ["-d", url, "-D", join(home, name), "-R", "--checkpoint=fast"])
    yield* serve(join(home, name), `cluster_name=${name}`)
  }
  const voters = run("psql", [url, "-Atc", "select count(*) from pg_stat_replication where sync_state = 'quorum'"])
  const missing = new Missing({ message: "the standbys of PostgreSQL did not connect within 20 s" })
  yield* Effect.retry(Effect.filterOrFail(voters, (count) => count === "2", () => missing), patiently)
})

/** Creates a database below `directory`, and starts its servers. */
export const make = Effect.fnUntraced(function*(directory: string, hasStandbys: boolean = false) {
  const bin = programs()
  const version = spawnSync(join(bin, "postgres"), ["--version"], { encoding: "utf8" }).stdout
  const user = unprivileged()
  if (!version || Number.isNaN(user.uid)) return yield* new Missing({ message: needed })
  const home = join(directory, "postgres")
  const passwordFile = join(home, "password")
  const password = randomBytes(16).toString("hex")
  mkdirSync(home, { mode: 0o700 })
  writeFileSync(passwordFile, password, { mode: 0o600 })
  if (user.uid !== undefined && user.gid !== undefined) {
    for (const path of [home, passwordFile]) chownSync(path, user.uid, user.gid)
    chmodSync(directory, 0o711)
  }
  const data = join(home, "data")
  const flags = ["-D", data, "-U", "bench", "--auth=scram-sha-256", `--pwfile=${passwordFile}`, "-E", "UTF8"]
  const created = spawnSync(join(bin, "initdb"), [...flags, "--locale=C"], { ...user, cwd: "/", encoding: "utf8" })
  if (created.status !== 0) {
    const message = `initdb failed. Its user needs access to ${home}.\n${created.error?.message ?? created.stderr}`
    return yield* new Missing({ message })
  }
  const { pid, port } = yield* serve(data, `synchronous_standby_names=${hasStandbys ? "ANY 1 (s1, s2)" : ""}`)
  const url = `postgres://bench:${password}@127.0.0.1:${port}/postgres`
  if (hasStandbys) yield* addStandbys(home, url)
  const analyze = Effect.asVoid(run("psql", [url, "-c", "VACUUM ANALYZE"]))
  return { url, version: version.trim(), pid, analyze } satisfies Postgres
})
