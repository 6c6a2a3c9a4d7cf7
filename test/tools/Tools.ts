/** The programs that tests need and that `npm ci` does not install. */
import { spawnSync } from "node:child_process"
import { existsSync } from "node:fs"
import { delimiter, join, resolve } from "node:path"
import { releases } from "../processes/releases.ts"

export const root = resolve(import.meta.dirname, "../..")

/** True if no test may skip itself. */
export const isCi: boolean = !["", "false", "0"].includes(process.env["CI"] ?? "")

/** The folder into which `install.ts` puts packages of npm. */
export const npmFolder = join(root, ".cache/tools")

/** The environment into which `install.ts` puts packages of conda-forge. */
export const condaFolder = join(root, ".cache/conda")

export type Source =
  | { readonly from: "Debian"; readonly name: string }
  | { readonly from: "npm" | "conda-forge"; readonly name: string; readonly version: string }
  | { readonly from: "git" }

export interface Tool {
  /** Returns the path of the tool, or `undefined` if this machine lacks it. */
  readonly find: () => string | undefined
  readonly source: Source
  /** True if only `npm run test:long` needs the tool. */
  readonly isLong?: true
}

const onPath = (...names: ReadonlyArray<string>): ReadonlyArray<string> =>
  names.flatMap((name) => (process.env["PATH"] ?? "").split(delimiter).map((folder) => join(folder, name)))

const debian = (name: string, paths: ReadonlyArray<string>): Tool => ({
  find: () => paths.find((path) => existsSync(path)),
  source: { from: "Debian", name }
})

/** These packages contain the program itself. Those without a platform download it in a script. */
const npm = (name: string, version: string, file: string, others: ReadonlyArray<string> = []): Tool => ({
  find: () => [join(npmFolder, "node_modules", name, file), ...others].find((path) => existsSync(path)),
  source: { from: "npm", name, version }
})

/** The path of a library is its folder. */
const library = (name: string, version: string): Tool => ({ ...npm(name, version, ""), isLong: true })

const succeeds = (command: string, ...args: ReadonlyArray<string>): boolean =>
  spawnSync(command, args, { cwd: root }).status === 0

/** Debian's packages are only for Debian's Python. */
const python = "/usr/bin/python3"

const { arch } = process

export const all = {
  "curl": debian("curl", onPath("curl")),
  "etcd": debian("etcd-server", onPath("etcd")),
  "etcdctl": debian("etcd-client", onPath("etcdctl")),
  "Chromium": debian("chromium", [
    process.env["CHROMIUM"] ?? "",
    ...onPath("chromium", "chromium-browser", "google-chrome")
  ]),
  "promtool": debian("prometheus", onPath("promtool")),
  "systemd-analyze": debian("systemd", onPath("systemd-analyze")),
  "Python with etcd3": {
    find: () => succeeds(python, "-c", "import etcd3") ? python : undefined,
    source: { from: "Debian", name: "python3-etcd3" }
  },
  "HAProxy": debian("haproxy", [...onPath("haproxy"), "/usr/sbin/haproxy"]),
  "Go": { ...debian("golang-go", onPath("go")), isLong: true },
  "etcd's sources": {
    ...debian("golang-etcd-server-dev", ["/usr/share/gocode/src/go.etcd.io/etcd/clientv3/integration"]),
    isLong: true
  },
  "Deno": npm(`@deno/linux-${arch}-glibc`, "2.9.10", "deno", onPath("deno")),
  "Bun": npm(`@oven/bun-linux-${arch === "arm64" ? "aarch64" : arch}`, "1.5.0", "bin/bun", onPath("bun")),
  // The earlier releases ran on it, so an upgrade also changes V8 and SQLite.
  "Node 24": npm(`node-linux-${arch}`, "24.21.0", "bin/node"),
  "@libsql/client": library("@libsql/client", "0.18.0"),
  "drizzle-orm": library("drizzle-orm", "0.45.4"),
  "drizzle-kit": library("drizzle-kit", "0.31.11"),
  "prisma": library("prisma", "7.10.1"),
  "@prisma/client": library("@prisma/client", "7.10.1"),
  "@prisma/adapter-libsql": library("@prisma/adapter-libsql", "7.10.1"),
  "knex": library("knex", "3.3.0"),
  "@libsql/sqlite3": library("@libsql/sqlite3", "0.3.1"),
  "@mikro-orm/libsql": library("@mikro-orm/libsql", "7.2.16"),
  "@mikro-orm/migrations": library("@mikro-orm/migrations", "7.2.16"),
  "SeaweedFS": {
    find: () => [join(condaFolder, "bin/weed"), ...onPath("weed")].find((path) => existsSync(path)),
    source: { from: "conda-forge", name: "seaweedfs", version: "4.18" },
    isLong: true
  },
  // A shallow clone lacks the commits of the releases.
  "the git history": {
    find: () =>
      releases.every(({ commit }) => succeeds("git", "cat-file", "-e", `${commit}^{commit}`)) ? root : undefined,
    source: { from: "git" }
  }
} as const satisfies Readonly<Record<string, Tool>>

export type Name = keyof typeof all

/** The tools that `.ci/run` installs. */
export const ofCi: ReadonlyArray<Name> = (Object.keys(all) as Array<Name>).filter((name) => !("isLong" in all[name]))

export const isMissing = (name: Name): boolean => all[name].find() === undefined

/** Says which tools are missing, and how to get them. */
export const advice = (names: ReadonlyArray<Name>): string => {
  const flag = names.some((name) => "isLong" in all[name]) ? " -- --long" : ""
  return `needs ${new Intl.ListFormat("en-GB").format(names)}: run npm run test:tools${flag}`
}

/** Returns the path of a tool. Throws if it is missing. */
export const pathOf = (name: Name): string => {
  const path = all[name].find()
  if (path === undefined) throw new Error(`This program ${advice([name])}`)
  return path
}
