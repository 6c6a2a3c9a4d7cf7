/** `titan serve`: runs one server until a signal stops it. */
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Option from "effect/Option"
import * as LogLevel from "../../layers/http/LogLevel.ts"
import { newClusterAdvice } from "../../layers/peer/ClusterMismatch.ts"
import type { DiskRefused, OtherCluster } from "../../layers/peer/connections/PeerInbox.ts"
import { lostDataAdvice } from "../../layers/peer/LostData.ts"
import * as PemText from "../../layers/wire/PemText.ts"
import { listenProblem } from "../../server/ports/Listener.ts"
import * as Security from "../../server/security/Security.ts"
import { invalid, type ServerError } from "../../server/ServerError.ts"
import * as ServerLayer from "../../server/ServerLayer.ts"
import type { Cluster } from "../../server/settings/ClusterSettings.ts"
import * as IgnoredSettings from "../../server/settings/IgnoredSettings.ts"
import * as MisspeltVariables from "../../server/settings/MisspeltVariables.ts"
import type { Values } from "../../server/settings/ServerSettings.ts"
import * as SettingNames from "../../server/settings/SettingNames.ts"
import * as ClusterLookup from "../../server/start/ClusterLookup.ts"
import { beforeStop, describeOtherCluster, runUntilStopped } from "../../server/start/RunningServer.ts"
import * as Startup from "../../server/start/Startup.ts"
import * as Logging from "../../server/telemetry/Logging.ts"
import * as Tracing from "../../server/telemetry/Tracing.ts"
import type { StorageError } from "../../services/Storage.ts"
import { CommandFailed, failed, invalidSettings } from "../ExitCodes.ts"
import * as Credentials from "../settings/Credentials.ts"
import * as Sources from "../settings/Sources.ts"
import { ignoreHangUps, stopGracefully } from "../Signals.ts"
import { SectionOf } from "../text/FlagSections.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as EffectiveSettings from "./EffectiveSettings.ts"
import { OnServing } from "./OnServing.ts"
import * as ServerFlags from "./SettingFlags.ts"
import { configureV8 } from "./V8Options.ts"

/** The values of the flags. */
interface Flags {
  readonly values: Values
  readonly tokenFile: Option.Option<string>
  readonly logFormat: Logging.Format
  readonly logLevel: LogLevel.Name
  readonly otlpEndpoint: Option.Option<string>
  readonly printConfig: boolean
  readonly stopWithParent: boolean
}

/** All flags of `titan serve`. */
const flags = {
  values: ServerFlags.flags,
  tokenFile: Credentials.tokenFile,
  logFormat: Sources.word("log-format", Logging.formats, {
    meaning: "Format of log lines: auto, json, logfmt or pretty; auto is pretty on a terminal, otherwise json"
  }),
  printConfig: PlainFlag.boolean(
    "print-config",
    "Print all settings as a file for --config, with the source of each, check them and the files that they name, and exit"
  ),
  logLevel: Sources.word("log-level", LogLevel.names, {
    meaning: "Lowest level that is logged: trace, debug, info, warn, error or none; PUT /v1/log-level changes it later"
  }),
  otlpEndpoint: Sources.text("otlp-endpoint", {
    meaning: "URL of an OpenTelemetry collector that receives traces by OTLP over HTTP, such as http://127.0.0.1:4318",
    otherwise: "OTEL_EXPORTER_OTLP_ENDPOINT, or none"
  }).pipe(Flag.optional),
  stopWithParent: Flag.Boolean("stop-with-parent").pipe(Flag.withDefault(false), Flag.withHidden)
}

/** Succeeds when the parent process has ended. That closes its IPC channel to this process. */
const parentGone = Effect.callback<void>((resume) => {
  if (!process.connected) return resume(Effect.void)
  process.once("disconnect", () => resume(Effect.void))
})

const listenFailed = ({ listen }: Cluster, cause: unknown) =>
  Effect.fail(new CommandFailed({ exitCode: failed, message: listenProblem(listen, cause, SettingNames.flag) }))

const serverFailed = ({ message, refusal: tag }: ServerError) =>
  Effect.fail(new CommandFailed({ exitCode: failed, message, ...(tag === undefined ? {} : { tag }) }))

const toCommandFailed = ({ _tag, message }: StorageError | DiskRefused) =>
  Effect.fail(new CommandFailed({ exitCode: failed, message, tag: _tag }))

/**
 * Warns that this server has found an existing cluster instead of creating its own, and tells the
 * operator how to make the server a member of it.
 */
const reportWaiting = (cluster: Cluster, found: OtherCluster) => {
  const { id, url } = cluster
  const advice = found.isMember
    ? `That cluster has a member ${id} already. If ${id} never had data, it joins now; correct its --peer flags for the next start. ${
      lostDataAdvice(id)
    }`
    : `${id} takes no part until it is a member of that cluster: run titan member add ${id} ${url}. It then joins without a restart. ` +
      newClusterAdvice
  const text = `${describeOtherCluster(cluster, found)}. ${advice}`
  return Effect.annotateLogs(Effect.logWarning(text), { node: id, cluster: found.clusterId })
}

const check = Effect.fnUntraced(function*(values: Values) {
  if (values.key !== undefined && !PemText.isPath(values.key)) {
    return yield* invalid(
      "--tls-key: give the path of the file, not its content, because all users of a machine can read command lines"
    )
  }
  const { environment, file } = yield* Sources.Sources
  const misspelt = MisspeltVariables.problem(environment, values, file === undefined)
  if (misspelt !== undefined) return yield* invalid(misspelt)
  return yield* Startup.check({ values })
}, Effect.mapError(invalidSettings))

/**
 * For `--print-config`: checks the TLS and token files that the settings name, and logs the
 * warnings that the server would log at its start.
 */
const checkFiles = ({ cluster, values }: Startup.Checked, flags: Flags) =>
  Security.open(cluster, values).pipe(
    Effect.mapError(invalidSettings),
    Effect.andThen(Credentials.token(flags)),
    Effect.asVoid,
    Effect.provide(Logging.layer(flags.logFormat, "warn"))
  )

/**
 * Runs a server until it is interrupted or, with `--stop-with-parent`, until its parent process
 * ends. Fails if the server halts, for example because its disk has failed, or because the other
 * servers know its id with another disk and refuse it.
 */
export const serve = Effect.fnUntraced(function*(flags: Flags) {
  if (flags.printConfig) yield* Console.log(EffectiveSettings.print(yield* Sources.Sources))
  const checked = yield* check(flags.values)
  yield* Effect.mapError(Tracing.checkEndpoint(flags.otlpEndpoint, "--otlp-endpoint"), invalidSettings)
  if (flags.printConfig) return yield* checkFiles(checked, flags)
  // Refuses the tokens file as --token-file, with which the server would let everybody in.
  if (flags.values.tokens === undefined) yield* Credentials.token(flags)
  const { cluster } = checked
  configureV8()
  yield* Effect.flatMap(OnServing, Effect.sync)
  yield* stopGracefully
  yield* ignoreHangUps
  const served = Effect.gen(function*() {
    yield* EffectiveSettings.log(cluster.id, Logging.resolveFormat(flags.logFormat))
    const { composition, isNew, membership } = yield* Startup.prepare(checked, Credentials.token(flags))
    const reported = isNew ? Effect.void : IgnoredSettings.report(cluster, composition.directory)
    const untilHalted = Effect.andThen(reported, runUntilStopped(membership, isNew, composition.security.follow))
    const run = (options: typeof composition) =>
      (flags.stopWithParent ? Effect.raceFirst(untilHalted, parentGone) : untilHalted).pipe(
        Effect.onInterrupt(() => beforeStop(options.directory)),
        Effect.provide(ServerLayer.layer(options), { local: true })
      )
    const found = yield* run(composition)
    if (found === undefined) return
    yield* reportWaiting(cluster, found)
    yield* run({ ...composition, ...yield* ClusterLookup.adopt(composition.directory, found.clusterId) })
  })
  yield* served.pipe(
    Effect.provide(
      Layer.provideMerge(
        Tracing.layer(cluster.id, flags.otlpEndpoint),
        Logging.layer(flags.logFormat, flags.logLevel)
      )
    ),
    Effect.catchTags({
      StorageError: toCommandFailed,
      DiskRefused: toCommandFailed,
      ServerError: serverFailed,
      SettingsError: (error) => Effect.fail(invalidSettings(error)),
      ServeError: (error) => listenFailed(cluster, error.cause)
    })
  )
})

export const command = Command.make("serve", flags, serve).pipe(
  Command.annotate(SectionOf, ServerFlags.sectionOf),
  Command.withDescription("Run one server of a cluster"),
  Command.withExamples([{
    command:
      "titan serve --id n1 --data-dir ./n1 --peer n1=http://127.0.0.1:7101 --peer n2=http://127.0.0.1:7102 --peer n3=http://127.0.0.1:7103",
    description: "Run the first of three servers"
  }, {
    command: "titan serve --id n4 --listen 127.0.0.1:7104 --join http://127.0.0.1:7101 --data-dir ./n4",
    description: "Add a fourth server, which votes once it has caught up"
  }])
)
