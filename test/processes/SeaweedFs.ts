/** A real S3 server on loopback that checks signatures. Tests kill and restart it. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Bucket from "../../src/features/archive/s3/Bucket.ts"
import * as Requests from "../../src/features/archive/s3/Requests.ts"
import * as Tools from "../tools/Tools.ts"
import { freePorts, stopped } from "./LocalCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

export interface SeaweedFs {
  /** The variables with which Titan reaches the bucket `archive`. */
  readonly env: Readonly<Record<string, string>>
  /** Ends the process with SIGKILL. */
  readonly kill: Effect.Effect<void>
  /** Starts the process with the same ports and data, and waits until it stores objects. */
  readonly start: Effect.Effect<void>
}

export const bucket = "archive"

const credentials = { accessKey: "titan-test-key", secretKey: "titan/test+secret" }

/** Starts the server. It is killed and its data is deleted when the scope closes. */
export const make: Effect.Effect<SeaweedFs, never, Scope.Scope> = Effect.gen(function*() {
  const root = yield* temporaryDirectory
  const first = yield* freePorts(8)
  const identity = { name: "titan", credentials: [credentials], actions: ["Admin", "Read", "Write", "List"] }
  writeFileSync(join(root, "s3.json"), JSON.stringify({ identities: [identity] }))
  const args = [
    "server",
    "-s3",
    `-dir=${root}`,
    "-ip=127.0.0.1",
    "-ip.bind=127.0.0.1",
    "-master.telemetry=false",
    "-master.electionTimeout=1s",
    "-master.volumeSizeLimitMB=256",
    "-volume.max=64",
    "-s3.port.iceberg=0",
    `-s3.config=${join(root, "s3.json")}`,
    ...["s3", "filer"].map((part) => `-${part}.localSocket=${join(root, `${part}.sock`)}`),
    ...["s3", "filer", "volume", "master"].flatMap((part, i) => [
      `-${part}.port=${first + 2 * i}`,
      `-${part}.port.grpc=${first + 2 * i + 1}`
    ])
  ]
  const env = {
    AWS_ACCESS_KEY_ID: credentials.accessKey,
    AWS_SECRET_ACCESS_KEY: credentials.secretKey,
    AWS_SESSION_TOKEN: "",
    AWS_REGION: "us-east-1",
    // This variable wins over the `AWS_ENDPOINT_URL` that a developer may have set.
    AWS_ENDPOINT_URL_S3: `http://127.0.0.1:${first}`
  }
  const parsed = Bucket.parse(`s3://${bucket}`, env)
  if (typeof parsed === "string") return yield* Effect.die(parsed)
  const current = Effect.succeed({ accessKeyId: credentials.accessKey, secretAccessKey: credentials.secretKey })
  let child: ChildProcess | undefined
  let output = ""
  const send = (request: Requests.Request): Effect.Effect<void> =>
    Effect.scoped(Requests.make(parsed, { current }).open(request)).pipe(
      Effect.retry({ schedule: Schedule.spaced(200), times: 450, while: () => child?.exitCode === null }),
      Effect.asVoid,
      Effect.catch(({ problem }) => Effect.die(`SeaweedFS has not started: ${problem}\n${output}`))
    )
  const launch = Effect.sync(() => {
    child = spawn(Tools.pathOf("SeaweedFS"), args, {
      cwd: root,
      env: { HOME: root },
      stdio: ["ignore", "ignore", "pipe"]
    })
    child.stderr?.setEncoding("utf8").on("data", (text: string) => void (output = (output + text).slice(-4000)))
  })
  // The port answers before the volumes do.
  const ready = send({ method: "PUT", name: "ready", body: new Uint8Array(1) })
  const kill = Effect.asVoid(Effect.suspend(() => stopped(child, "SIGKILL")))
  yield* Effect.addFinalizer(() => kill)
  yield* Effect.all([launch, send({ method: "PUT" }), ready])
  return { env, kill, start: Effect.andThen(launch, ready) }
})
