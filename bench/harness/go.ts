/** Builds the Go programs of the benchmarks with Debian's libraries. */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import { spawnSync } from "node:child_process"
import { basename, resolve } from "node:path"

export class BuildFailed extends Data.TaggedError("BuildFailed")<{ readonly message: string }> {}

interface Options {
  /** Says which packages to install if the build fails. */
  readonly needed: string
  readonly flags?: ReadonlyArray<string>
  readonly env?: Readonly<Record<string, string>>
}

/** Builds `bench/NAME` in `directory`, and returns the path of the program. */
export const build = (name: string, directory: string, options: Options): Effect.Effect<string, BuildFailed> =>
  Effect.suspend(() => {
    const { env, flags = [], needed } = options
    const program = resolve(directory, basename(name))
    const built = spawnSync("go", ["build", ...flags, "-o", program], {
      cwd: resolve("bench", name),
      env: { ...process.env, GO111MODULE: "off", GOPATH: "/usr/share/gocode", GOCACHE: resolve(".titan/go"), ...env },
      encoding: "utf8"
    })
    return built.status === 0
      ? Effect.succeed(program)
      : Effect.fail(new BuildFailed({ message: `${needed}\n${built.error?.message ?? built.stderr}` }))
  })
