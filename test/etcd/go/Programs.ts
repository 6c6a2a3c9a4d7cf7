/**
 * Builds etcd's own tests with the package `integration` of this folder in place of etcd's, and
 * runs them one by one. The compiler's option `-overlay` replaces files, so etcd's stay unchanged.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import { readdirSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Corrections from "./Corrections.ts"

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

/** These files test the inside of a server. They don't compile without it. */
const aboutServers = /^(?:cluster|embed|member|metrics|network_partition|v2_http_kv)_test\.go$/

/** Matches the durations of timers whose end fails a test, and time limits for connections. */
const deadlines = new RegExp(
  [
    /(?<=<-time\.After\().*(?=\):(?: \/\/.*)?\s+t\.(?:Fatal|Error))/,
    /(?<=timerC :?= time\.After\().*(?=\))/,
    /(?<=DialTimeout: +)(?:1 \* )?time\.Second(?=,)/
  ].map(({ source }) => source).join("|"),
  "g"
)

/** Some tests allow only 100 ms for a write, which one slow flush exceeds. */
const withLongDeadlines = (source: string): string => source.replaceAll(deadlines, "10*time.Second + $&")

const testFilesOf = (name: Package): ReadonlyArray<string> =>
  readdirSync(folderOf(name))
    .filter((file) => file.endsWith("_test.go") && !(name === "integration" && aboutServers.test(file)))
    .map((file) => join(folderOf(name), file))

/** Returns the changed sources by their paths. Fails if a correction does not fit its file. */
const changedSources = Effect.fnUntraced(function*(name: Package) {
  const sources = new Map<string, string>()
  const read = (path: string) => sources.get(path) ?? readFileSync(path, "utf8")
  for (const correction of Corrections.all) {
    const { file, find, within } = correction
    const corrected = Corrections.apply(read(join(etcd, file)), correction)
    if (corrected === undefined) {
      return yield* new BuildFailed({
        message: `${within} in ${join(etcd, file)} must contain "${find}" exactly once; update Corrections.ts`
      })
    }
    sources.set(join(etcd, file), corrected)
  }
  for (const path of testFilesOf(name)) {
    const changed = withLongDeadlines(read(path))
    if (changed !== read(path)) sources.set(path, changed)
  }
  return sources
})

/**
 * Writes changed sources to `directory`, and puts them and the folders of this package beside and
 * in place of etcd's.
 */
const overlay = (sources: ReadonlyMap<string, string>, directory: string) => {
  const replace: Record<string, string> = {}
  for (const [path, source] of sources) {
    writeFileSync(replace[path] = join(directory, path.replaceAll("/", "-")), source)
  }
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
  testFilesOf(name)
    .flatMap((path) => readFileSync(path, "utf8").match(testNames) ?? [])
    // The other tests of this package need no server.
    .filter((test) => name !== "clientv3" || test.startsWith("Example"))

/** Returns the functions of a package that stop a member, by themselves or through others. */
export const stoppingMembers = (name: Package): ReadonlySet<string> => {
  const functions = testFilesOf(name).flatMap((path) => readFileSync(path, "utf8").split(/^func /m))
  const found = new Set<string>()
  const addAll = (pattern: RegExp): void => {
    for (const source of functions) {
      const [own] = /^\w+/.exec(source) ?? []
      if (own !== undefined && pattern.test(source)) found.add(own)
    }
  }
  addAll(/Members\[.*\]\.(?:Stop|Terminate)\(/)
  // The loop also visits the functions that it adds.
  for (const called of found) addAll(new RegExp(`\\b${called}\\(`))
  return found
}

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
    writeFileSync(replaced, JSON.stringify(overlay(yield* changedSources(name), directory)))
    yield* go(["test", "-vet=off", "-overlay", replaced, "-c", "-o", file, `go.etcd.io/etcd/${name}`])
    const run = (test: string, env: Readonly<Record<string, string>>) =>
      Effect.callback<Outcome>((resume) => {
        const child = execFile(file, [`-test.run=^${test}$`, "-test.v", "-test.timeout=240s"], {
          cwd: folderOf(name),
          env: { ...process.env, ...env },
          maxBuffer: 2 ** 28
        }, (error, stdout, stderr) => {
          const output = stdout + stderr + (error?.signal ? `\nended by ${error.signal}` : "")
          resume(Effect.succeed({ output, result: resultOf(output) }))
        })
        return Effect.sync(() => void child.kill("SIGKILL"))
      })
    return { run }
  }
)
