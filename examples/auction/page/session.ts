/** Signs in and out. All tabs share the cookies, but a socket keeps those of its start. */
import { Effect, Schedule } from "effect"
import { sessionCookie, SignedOut } from "../protocol.ts"
import { server } from "./connection.ts"
import { element } from "./view.ts"

const session = () => document.cookie.split("; ").find((cookie) => cookie.startsWith(`${sessionCookie}=`))
const firstSession = session()

/** Fails if any tab has signed in or out since this page was loaded. */
export const checkSession = Effect.suspend(() => session() === firstSession ? Effect.void : new SignedOut())

export const watchSession = Effect.repeat(checkSession, Schedule.spaced("200 millis"))

export const signOut = (): void => {
  document.cookie = `${sessionCookie}=; path=/; max-age=0`
}

/** Returns the text of a failure. After a success, `watchSession` notices the new cookie. */
const signIn = async (user: string, password: string): Promise<string> => {
  const body = new URLSearchParams({ user, password })
  const request = { method: "POST", body, credentials: "include", signal: AbortSignal.timeout(10_000) } as const
  const response = await fetch(`${server}/login`, request).catch(() => undefined)
  if (response?.status === 401) return "The name or the password is wrong."
  if (!response?.ok) return "The server is not available. Please try again."
  return session() === undefined ? "Please allow cookies for this page." : ""
}

const valueOf = (id: string) => element<HTMLInputElement>(id).value

export const showLogin = (): void => {
  element("login").hidden = false
  element("login").addEventListener("submit", async (event) => {
    event.preventDefault()
    element("login-problem").textContent = ""
    element("login-problem").textContent = await signIn(valueOf("user"), valueOf("password"))
  })
}
