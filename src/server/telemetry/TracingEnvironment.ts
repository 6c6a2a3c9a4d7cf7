/**
 * Reads the OpenTelemetry variables for traces. As the specification says, an empty variable counts
 * as unset, and an invalid one is ignored with a warning.
 */

export type Environment = Readonly<Record<string, string | undefined>>

export const endpoints = ["OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"] as const

/**
 * Returns an error message if `value` is not a valid URL for a collector. The message doesn't quote
 * a URL that has a password.
 */
export const endpointProblem = (value: string): string | undefined => {
  if (/^https?:\/\/[^/]*@/i.test(value)) {
    return "the URL must not have a user or a password; put credentials into OTEL_EXPORTER_OTLP_HEADERS"
  }
  return /^https?:$/.test(URL.parse(value)?.protocol ?? "")
    ? undefined
    : `${value}: expected the URL of a collector, such as http://127.0.0.1:4318`
}

type Check = (value: string) => string | undefined

const oneWord = (...names: ReadonlyArray<string>): Check => (value) =>
  names.includes(value) ? undefined : `${value}: expected one of ${names.join(", ")}`

const whole = (from: number): Check => (value) =>
  /^\d{1,9}$/.test(value) && Number(value) >= from ? undefined : `${value}: expected a whole number from ${from}`

/** Returns the decoded names of a list such as `a=1,b=2`, or `undefined` if it isn't one. */
const parseNames = (value: string): ReadonlyArray<string> | undefined => {
  try {
    const names = value.split(",").filter((one) => one.trim() !== "").map((one) => {
      const at = one.indexOf("=")
      const [name = ""] = [one.slice(0, at).trim(), one.slice(at + 1)].map((part) => decodeURIComponent(part))
      return at === -1 ? "" : name
    })
    return names.includes("") ? undefined : names
  } catch {
    return undefined
  }
}

// The message doesn't repeat the value, because headers may contain tokens.
const list: Check = (value) =>
  parseNames(value) === undefined
    ? "expected a list such as a=1,b=2, with special characters and % percent-encoded"
    : undefined

const headers: Check = (value) =>
  list(value) ??
    (parseNames(value)?.every((name) => /^[\w!#$%&'*+.^`|~-]+$/.test(name)) === true
      ? undefined
      : "it contains an invalid header name")

const ratio: Check = (value) =>
  Number(value) >= 0 && Number(value) <= 1 ? undefined : `${value}: expected a number from 0 to 1`

const exporters: Check = (value) =>
  value.split(",").map((one) => oneWord("otlp", "none", "console", "logging", "zipkin", "jaeger")(one.trim())).find(
    Boolean
  )

const compression = oneWord("gzip", "none")
const protocol = oneWord("http/protobuf", "http/json")

const checks: Readonly<Record<string, Check>> = {
  OTEL_EXPORTER_OTLP_ENDPOINT: endpointProblem,
  OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: endpointProblem,
  OTEL_EXPORTER_OTLP_HEADERS: headers,
  OTEL_EXPORTER_OTLP_TRACES_HEADERS: headers,
  OTEL_EXPORTER_OTLP_PROTOCOL: protocol,
  OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: protocol,
  OTEL_EXPORTER_OTLP_COMPRESSION: compression,
  OTEL_EXPORTER_OTLP_TRACES_COMPRESSION: compression,
  OTEL_EXPORTER_OTLP_TIMEOUT: whole(0),
  OTEL_EXPORTER_OTLP_TRACES_TIMEOUT: whole(0),
  OTEL_BSP_EXPORT_TIMEOUT: whole(0),
  OTEL_BSP_SCHEDULE_DELAY: whole(0),
  OTEL_BSP_MAX_EXPORT_BATCH_SIZE: whole(1),
  OTEL_BSP_MAX_QUEUE_SIZE: whole(1),
  OTEL_RESOURCE_ATTRIBUTES: list,
  OTEL_SDK_DISABLED: oneWord("true", "false"),
  OTEL_TRACES_EXPORTER: exporters,
  OTEL_TRACES_SAMPLER: oneWord(
    "always_on",
    "always_off",
    "traceidratio",
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio"
  ),
  OTEL_TRACES_SAMPLER_ARG: ratio
}

/** Variables whose values are case-insensitive. */
const anyCase: ReadonlySet<string> = new Set(["OTEL_SDK_DISABLED", "OTEL_TRACES_SAMPLER", "OTEL_TRACES_EXPORTER"])

/**
 * Returns the valid variables, and a problem for each invalid one. If `endpoint` is given, it
 * replaces the endpoints in the environment.
 */
export const read = (
  environment: Environment,
  endpoint: string | undefined
): { readonly env: Readonly<Record<string, string>>; readonly problems: ReadonlyArray<string> } => {
  const env: Record<string, string> = {}
  const problems: Array<string> = []
  for (const [name, given = ""] of Object.entries(environment)) {
    const value = anyCase.has(name) ? given.trim().toLowerCase() : given.trim()
    if (!name.startsWith("OTEL_") || value === "") continue
    const problem = checks[name]?.(value)
    if (problem === undefined) env[name] = value
    else problems.push(`${name} ${problem}`)
  }
  if (endpoint !== undefined) {
    env["OTEL_EXPORTER_OTLP_ENDPOINT"] = endpoint
    delete env["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"]
  }
  // Effect's parser accepts fewer spellings of a number than `ratio` does.
  if ("OTEL_TRACES_SAMPLER_ARG" in env) env["OTEL_TRACES_SAMPLER_ARG"] = String(Number(env["OTEL_TRACES_SAMPLER_ARG"]))
  const isNamed = parseNames(env["OTEL_RESOURCE_ATTRIBUTES"] ?? "")?.includes("service.name") === true
  if (!isNamed) env["OTEL_SERVICE_NAME"] ??= "titan"
  env["OTEL_TRACES_EXPORTER"] ??= "otlp"
  return { env, problems }
}
