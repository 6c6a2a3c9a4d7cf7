/** `titan certs dev`: creates certificates for a cluster that has no other CA. */
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { X509Certificate } from "node:crypto"
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { isIP } from "node:net"
import { join } from "node:path"
import { isNodeId, nodeIdRule } from "../../domain/NodeId.ts"
import * as MistypedPaths from "../../layers/storage/MistypedPaths.ts"
import * as PemText from "../../layers/wire/PemText.ts"
import * as TextFile from "../../layers/wire/TextFile.ts"
import { shellWord } from "../../services/text/Wording.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as Certificate from "./Certificate.ts"

export const filesIn = (directory: string, id: string) => ({
  ca: join(directory, "ca.crt"),
  caKey: join(directory, "ca.key"),
  certificate: join(directory, `${id}.crt`),
  key: join(directory, `${id}.key`)
})

/** Every certificate is also valid for these hosts. */
const localHosts = ["localhost", "127.0.0.1", "::1"]

const serverDays = 365

const files = <A>(run: () => A): Effect.Effect<A, CommandFailed> =>
  Effect.try({
    try: run,
    catch: (error) => usageError(error instanceof Error ? error.message : String(error))
  })

/** Writes the certificate and its key. Fails instead of overwriting a file. */
const writePair = (certificate: string, key: string, pair: Certificate.Pair): void => {
  writeFileSync(key, pair.key, { mode: 0o600, flag: "wx" })
  writeFileSync(certificate, pair.certificate, { mode: 0o600, flag: "wx" })
}

const readPem = (path: string): string => {
  const text = TextFile.decode(readFileSync(path))
  if (text === undefined) throw new Error(`${path}: ${PemText.notUtf8}`)
  return text
}

const authorityIn = (directory: string, nowMs: number): Certificate.Pair => {
  const { ca, caKey } = filesIn(directory, "")
  if (existsSync(ca) && existsSync(caKey)) return { certificate: readPem(ca), key: readPem(caKey) }
  const half = [ca, caKey].find(existsSync)
  if (half !== undefined) {
    throw new Error(
      `${half}: a CA needs both its certificate and its key, and the other file is missing; move this file away, or choose another --dir`
    )
  }
  const made = Certificate.authority("Titan development CA", nowMs)
  writePair(ca, caKey, made)
  return made
}

/**
 * Creates certificates for the servers `ids` in `directory`. Uses the CA in the directory, or
 * creates one.
 */
export const makeSet = Effect.fnUntraced(
  function*(directory: string, ids: ReadonlyArray<string>, hosts: ReadonlyArray<string>) {
    const existingFiles = ids.flatMap((id) => [filesIn(directory, id).certificate, filesIn(directory, id).key]).filter(
      existsSync
    )
    if (existingFiles.length > 0) {
      return yield* usageError(
        `${existingFiles.join(", ")}: existing files are not overwritten; move them away, or choose another --dir`
      )
    }
    const nowMs = yield* Clock.currentTimeMillis
    yield* files(() => {
      mkdirSync(directory, { recursive: true, mode: 0o700 })
      const ca = authorityIn(directory, nowMs)
      for (const id of ids) {
        const made = Certificate.issue(ca, [id, ...localHosts, ...hosts], serverDays, nowMs)
        if (!new X509Certificate(made.certificate).checkIssued(new X509Certificate(ca.certificate))) {
          throw new Error(
            `${
              filesIn(directory, id).ca
            }: titan certs dev did not create this CA, so it cannot issue certificates from it; choose another --dir`
          )
        }
        const { certificate, key } = filesIn(directory, id)
        writePair(certificate, key, made)
      }
    })
  }
)

const nodesMax = 99

const hostProblem = (host: string, ids: ReadonlyArray<string>): string | undefined => {
  if (isIP(host) === 0 && !/^[A-Za-z0-9._-]{1,253}$/.test(host)) {
    return `--host ${host}: expected a host name or an IP address`
  }
  // Every server's certificate contains this host name. If the name were also a server's id, each
  // of the other servers could pose as that server.
  if (ids.includes(host)) {
    return `--host ${host}: this is the id of a server, and only its own certificate may contain it`
  }
  return isIP(host) === 0 && isNodeId(host) && !host.includes(".") && !localHosts.includes(host)
    ? `--host ${host}: a later server may have this id, and these certificates would pass for its own: give a name with a dot, or an IP address`
    : undefined
}

const usage = (directory: string, ids: ReadonlyArray<string>): string => {
  const [first = "n1"] = ids
  const { ca, caKey, certificate, key } = filesIn(directory, first)
  return [
    `Created ${
      ids.map((id) => `${id}.crt and ${id}.key`).join(", ")
    } in ${directory}, valid for ${serverDays} days, from the CA ${ca}.`,
    `Give each server its own two files and ca.crt, and use https:// in all URLs:`,
    `  titan serve --id ${first} --tls-cert ${shellWord(certificate)} --tls-key ${shellWord(key)} --tls-ca ${
      shellWord(ca)
    } --tokens … --peer ${first}=https://… …`,
    `Clients need the CA. They authenticate with tokens (titan token new), not with certificates:`,
    `  titan status --ca ${shellWord(ca)} --endpoint https://…`,
    `  curl --cacert ${shellWord(ca)} https://…/v1/status`,
    `Keep ${caKey} off the servers: anyone who has it can add servers to the cluster.`
  ].join("\n")
}

const dev = Command.make("dev", {
  directory: Flag.String("dir").pipe(
    Flag.withDefault("./certs"),
    Flag.withDescription("Directory for the files; a CA from an earlier run is reused; default ./certs")
  ),
  nodes: WholeNumber.flag("nodes").pipe(
    Flag.withDefault(3),
    Flag.withDescription(`Number of servers, named n1, n2 and so on, 1 to ${nodesMax}; default 3; not with --node`)
  ),
  node: Flag.String("node").pipe(Flag.atLeast(0), Flag.withDescription("Id of a server; may be repeated")),
  host: Flag.String("host").pipe(
    Flag.atLeast(0),
    Flag.withDescription(
      "Another host name or IP address of these servers, in addition to localhost, 127.0.0.1 and ::1; may be repeated"
    )
  )
}, ({ directory, host, node, nodes }) =>
  Effect.gen(function*() {
    if (nodes < 1 || nodes > nodesMax) return yield* usageError(`--nodes ${nodes}: expected 1 to ${nodesMax}`)
    const ids = node.length > 0 ? [...new Set(node)] : Array.from({ length: nodes }, (_, i) => `n${i + 1}`)
    const invalid = ids.find((id) => !isNodeId(id) || id === "ca" || isIP(id) !== 0 || localHosts.includes(id))
    if (invalid !== undefined) {
      return yield* usageError(
        `--node ${invalid}: an id has ${nodeIdRule}, and must not be ca, an IP address or localhost`
      )
    }
    const problem = MistypedPaths.problemOf("--dir", directory)
      ?? host.map((one) => hostProblem(one, ids)).find((one) => one !== undefined)
    if (problem !== undefined) return yield* usageError(problem)
    yield* makeSet(directory, ids, host)
    yield* Console.log(usage(directory, ids))
  })).pipe(
    Command.withDescription(
      "Create a CA, and a certificate and key for each server, to try TLS or for a cluster that has no other CA"
    ),
    Command.withExamples([
      { command: "titan certs dev --nodes 3", description: "For n1, n2 and n3 on this machine" },
      { command: "titan certs dev --node n4 --host 10.0.0.4", description: "For one more server, from the same CA" }
    ])
  )

export const command = Command.make("certs").pipe(
  Command.withDescription("Create server certificates"),
  Command.withSubcommands([dev])
)
