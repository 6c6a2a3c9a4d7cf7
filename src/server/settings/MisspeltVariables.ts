/**
 * Finds a variable that was probably meant as a setting that protects the data, such as
 * `TITAN_BACKUP_PATH`. A server that ignored it would run without backups, for example, and nobody
 * would notice before the data is lost.
 */
import { nearest } from "../../support/KnownOptions.ts"
import { type Key, keys } from "./ServerSettings.ts"
import { variable } from "./SettingNames.ts"

const prefix = "TITAN_"

/** A program may have its own variables with the prefix, so other similar names aren't refused. */
const protecting: ReadonlyArray<Key> = [
  "archive",
  "archiveKeep",
  "backupDir",
  "backupEvery",
  "backupKeep",
  "directory",
  "holdUpgrades",
  "join",
  "peers",
  "tokens"
]

/** Variables with the token of a client resemble `TITAN_TOKENS`. */
const isOfClient = (name: string): boolean => /^TITAN_TOKEN(?:_|$)/.test(name)

/**
 * Recognizes the variables that Titan sets for the commands that it runs. Such a command may call
 * `titan`, which must not report them as unknown settings.
 */
export const isFromTitan = (name: string): boolean => /^TITAN_(?:WATCH|LOCK|CRON|JOB|DEV)_/.test(name)

/**
 * Recognizes the variables that Kubernetes adds to every container if a service is called `titan`
 * or `titan-…`. They begin with `TITAN_`, but must not be reported as unknown settings.
 */
export const isOfKubernetes = (name: string, value: string): boolean =>
  /_SERVICE_HOST$|_SERVICE_PORT(_[A-Z0-9_]+)?$|_PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?$/.test(name) ||
  (name.endsWith("_PORT") && /^(tcp|udp|sctp):\/\//.test(value))

/** Returns the problem if a variable looks like a misspelling of an unset `protecting` setting. */
export const problem = (
  environment: Readonly<Record<string, string | undefined>>,
  values: Partial<Record<Key, unknown>>
): string | undefined => {
  const known = keys.map((key) => variable(key).slice(prefix.length))
  for (const [name, value = ""] of Object.entries(environment)) {
    const given = name.slice(prefix.length)
    if (!name.startsWith(prefix) || known.includes(given)) continue
    if (isOfClient(name) || isFromTitan(name) || isOfKubernetes(name, value)) continue
    const meant = `${prefix}${nearest(given, known) ?? (given.startsWith("BACKUP") ? "BACKUP_DIR" : "")}`
    const key = protecting.find((one) => variable(one) === meant)
    if (key !== undefined && values[key] === undefined) {
      return `${name} is no setting; did you mean ${meant}? Correct it, or give it a name without ${prefix}`
    }
  }
  return undefined
}
