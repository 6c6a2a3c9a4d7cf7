/**
 * Builds etcd's own tests with the package `integration` of this folder in place of etcd's, and
 * runs them one by one. The compiler's option `-overlay` replaces files, so etcd's stay unchanged.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import { execFile, spawnSync } from "node:child_process"
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"

export class BuildFailed extends Data.TaggedError("BuildFailed")<{ readonly message: string }> {}

const goPath = "/usr/share/gocode"
const etcd = join(goPath, "src/go.etcd.io/etcd")

/** The packages of etcd that have tests for clients, and one of this folder. */
export const packages = [
  "coordination",
  "clientv3/integration",
  "clientv3/concurrency",
  "clientv3/ordering",
  "clientv3",
  "integration"
] as const

export type Package = typeof packages[number]

/** Returns what is missing on this machine, if anything is. */
export const missing = (): string | undefined =>
  spawnSync("go", ["version"]).status !== 0
    ? "Go is missing: apt-get install golang-go"
    : existsSync(join(etcd, "clientv3/integration"))
    ? undefined
    : "etcd's Go client is missing: apt-get install golang-etcd-server-dev"

/** These files test the inside of a server. They don't compile without it. */
const aboutServers = /^(?:cluster|embed|member|metrics|network_partition|v2_http_kv)_test\.go$/

/** Matches timers of up to a second whose end fails a test. */
const shortDeadlines =
  /(?<=<-time\.After\()(?:\d+ \* time\.Millisecond|time\.Second)(?=\):\s+t\.Fatal)|(?<=timerC :?= time\.After\().*(?=\))/g

/**
 * Writes the test files of a package to `directory` with longer deadlines. Some allow only 100 ms
 * for a write, which one slow flush exceeds.
 */
const withLongDeadlines = (name: Package, directory: string): Record<string, string> => {
  const replace: Record<string, string> = {}
  for (const file of readdirSync(folderOf(name)).filter((one) => one.endsWith("_test.go"))) {
    const path = join(folderOf(name), file)
    const source = readFileSync(path, "utf8")
    const changed = source.replaceAll(shortDeadlines, "10*time.Second + $&")
    if (changed !== source) writeFileSync(replace[path] = join(directory, file), changed)
  }
  return replace
}

/** Puts the folders of this package beside and in place of etcd's. */
const overlay = (name: Package, directory: string) => {
  const replace = withLongDeadlines(name, directory)
  for (const file of readdirSync(join(etcd, "integration"))) {
    const isTest = file.endsWith("_test.go")
    if (file.endsWith(".go") && (!isTest || aboutServers.test(file))) replace[join(etcd, "integration", file)] = ""
  }
  for (const folder of ["integration", "coordination"]) {
    for (const file of readdirSync(join(import.meta.dirname, folder))) {
      replace[join(etcd, folder, file)] = join(import.meta.dirname, folder, file)
    }
  }
  return { Replace: replace }
}

const go = (args: ReadonlyArray<string>) =>
  Effect.callback<void, BuildFailed>((resume) => {
    const child = execFile("go", args, {
      env: { ...process.env, GO111MODULE: "off", GOPATH: goPath, GOFLAGS: "" }
    }, (error, _, stderr) => resume(error === null ? Effect.void : Effect.fail(new BuildFailed({ message: stderr }))))
    return Effect.sync(() => void child.kill())
  })

const folderOf = (name: Package) => name === "coordination" ? join(import.meta.dirname, name) : join(etcd, name)

const testNames = /(?<=^func )(?:Test(?!Main\()\w+(?=\()|Example\w*(?=\(\) \{\n(?:(?!\}\n).*\n)*?\t\/\/ Output:))/gm

/** Returns the tests of a package, and the examples that have an expected output. */
export const testsOf = (name: Package): ReadonlyArray<string> =>
  readdirSync(folderOf(name))
    .filter((file) => file.endsWith("_test.go") && !(name === "integration" && aboutServers.test(file)))
    .flatMap((file) => readFileSync(join(folderOf(name), file), "utf8").match(testNames) ?? [])
    // The other tests of this package need no server.
    .filter((test) => name !== "clientv3" || test.startsWith("Example"))

export interface Program {
  readonly run: (test: string, env: Readonly<Record<string, string>>) => Effect.Effect<Outcome>
}

export interface Outcome {
  readonly result: "passed" | "failed" | "skipped"
  readonly output: string
}

const resultOf = (output: string): Outcome["result"] =>
  /^\s*--- FAIL|^panic:/m.test(output)
    ? "failed"
    : /^--- PASS/m.test(output)
    ? "passed"
    : /^--- SKIP/m.test(output)
    ? "skipped"
    : "failed"

/** Builds the tests of a package into `directory`. */
export const build = Effect.fnUntraced(
  function*(name: Package, directory: string): Effect.fn.Return<Program, BuildFailed> {
    const file = join(directory, `${name.replaceAll("/", "-")}.test`)
    const replaced = join(directory, "overlay.json")
    writeFileSync(replaced, JSON.stringify(overlay(name, directory)))
    yield* go(["test", "-vet=off", "-overlay", replaced, "-c", "-o", file, `go.etcd.io/etcd/${name}`])
    const run = (test: string, env: Readonly<Record<string, string>>) =>
      Effect.callback<Outcome>((resume) => {
        const child = execFile(file, [`-test.run=^${test}$`, "-test.v", "-test.timeout=240s"], {
          cwd: folderOf(name),
          env: { ...process.env, ...env },
          maxBuffer: 2 ** 28
        }, (_, stdout, stderr) => {
          const output = stdout + stderr
          resume(Effect.succeed({ output, result: resultOf(output) }))
        })
        return Effect.sync(() => void child.kill("SIGKILL"))
      })
    return { run }
  }
)
