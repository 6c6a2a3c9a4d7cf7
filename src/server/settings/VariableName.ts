/** Returns the environment variable of a setting: `data-dir` is `TITAN_DATA_DIR`. */
export const variableName = (name: string): string => `TITAN_${name.toUpperCase().replaceAll("-", "_")}`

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
