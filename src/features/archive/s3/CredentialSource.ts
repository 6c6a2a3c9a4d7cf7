/**
 * Decides where the credentials for S3 come from if the environment variables have no access keys.
 */
import { existsSync } from "node:fs"
import { homedir } from "node:os"
import { join } from "node:path"

type Values = Readonly<Record<string, string | undefined>>

export type Profiles = Readonly<Record<string, Values>>

export type Source = "profile" | "web identity" | "container's role" | "instance's role"

export const missing: string =
  "an archive in S3 needs credentials. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give the " +
  "container a role. For the role of an EC2 instance, set AWS_EC2_METADATA_DISABLED=false"

/**
 * Returns true if an access key id or a session token is valid in an HTTP header. Check this before
 * a request, because Node's error for an invalid header would print the value.
 */
export const fitsHeader = (text: string): boolean => /^[!-~]+$/.test(text)

const allowsMetadata = (env: Values): boolean => env["AWS_EC2_METADATA_DISABLED"] === "false"

const roleOf = (env: Values): Source | undefined => {
  if (env["AWS_WEB_IDENTITY_TOKEN_FILE"]) return "web identity"
  if (env["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"] || env["AWS_CONTAINER_CREDENTIALS_FULL_URI"]) {
    return "container's role"
  }
  return allowsMetadata(env) ? "instance's role" : undefined
}

/**
 * Returns false if there is certainly no source of credentials. This is a quick check that works
 * without loading AWS's packages.
 */
export const mayExist = (env: Values): boolean => {
  if (roleOf(env) || env["AWS_PROFILE"] || env["AWS_CONFIG_FILE"] || env["AWS_SHARED_CREDENTIALS_FILE"]) return true
  try {
    return existsSync(join(env["HOME"] || homedir(), ".aws"))
  } catch {
    // `homedir` throws if the user has no home directory, as can happen in a container.
    return false
  }
}

/**
 * Returns the profile `name`, followed by the profiles that it refers to with `source_profile`,
 * directly or indirectly.
 */
const chainOf = (profiles: Profiles, name: string): ReadonlyArray<Values> => {
  const chain = new Set([profiles[name] ?? {}])
  for (const profile of chain) {
    const next = profiles[profile["source_profile"] ?? ""]
    if (next !== undefined) chain.add(next)
  }
  return [...chain]
}

/** Returns the setting that would make a provider ask the metadata service, if there is one. */
const metadataUseOf = (env: Values, chain: ReadonlyArray<Values>): string | undefined => {
  // With this setting in a profile, AWS's provider asks the metadata service even if
  // AWS_EC2_METADATA_DISABLED is true.
  if (chain.some((profile) => profile["credential_source"] === "Ec2InstanceMetadata")) {
    return "the profile's credential_source"
  }
  const modes = [env["AWS_DEFAULTS_MODE"], ...chain.map((profile) => profile["defaults_mode"])]
  const isAuto = modes.some((mode) => mode?.toLowerCase() === "auto")
  return isAuto && !env["AWS_EC2_METADATA_DISABLED"] ? "AWS's defaults mode \"auto\"" : undefined
}

/**
 * Matches the settings of a profile that provide credentials. A default profile without any of them
 * has only other settings, such as a region, and is no source of credentials.
 */
const credentialKey = /^(?:aws_access_key_id|role_arn|credential_|sso_|login_session)/

/** Returns the first source that is configured, in the order of AWS's SDK. */
export const choose = (env: Values, profiles: Profiles): Source | { readonly problem: string } => {
  const named = env["AWS_PROFILE"]
  const name = named || "default"
  const hasProfile = Object.keys(profiles[name] ?? {}).some((key) => credentialKey.test(key))
  if (named && !hasProfile) {
    return { problem: "AWS_PROFILE names no profile with credentials. Correct it, or the files in ~/.aws" }
  }
  const use = allowsMetadata(env) ? undefined : metadataUseOf(env, chainOf(profiles, name))
  if (use !== undefined) {
    return {
      problem: `${use} needs the instance's metadata service. Change it, or set AWS_EC2_METADATA_DISABLED=false`
    }
  }
  return hasProfile ? "profile" : roleOf(env) ?? { problem: missing }
}
