/**
 * Sends Effect's spans to the OpenTelemetry SDK that a program has registered.
 *
 * All 1.x copies of `@opentelemetry/api` in a process share the SDK through two global symbols.
 * This module reads those symbols directly, just as a copy of that package would. So Titan needs no
 * dependency and no option, and finds the SDK even if a bundler has hidden the package.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Tracer from "effect/Tracer"
import { errorType } from "./Spans.ts"

const registryKey = Symbol.for("opentelemetry.js.api.1")
const spanKey = Symbol.for("OpenTelemetry Context Key SPAN")

type Time = readonly [seconds: number, nanos: number]

interface SdkParent {
  spanContext(): { readonly traceId: string; readonly spanId: string; readonly traceFlags: number }
}

interface SdkSpan extends SdkParent {
  setAttribute(key: string, value: unknown): unknown
  addEvent(name: string, attributes: object | undefined, time: Time): unknown
  /** Absent in older SDKs, which take links only when a span starts. */
  addLinks?(links: ReadonlyArray<object>): unknown
  setStatus(status: { readonly code: number; readonly message: string }): unknown
  recordException(error: Error | string, time: Time): void
  end(time: Time): void
}

interface SdkContext {
  getValue(key: symbol): unknown
  setValue(key: symbol, value: unknown): SdkContext
  deleteValue(key: symbol): SdkContext
}

interface Registry {
  readonly diag?: { error(message: string, error: unknown): void }
  readonly trace?: {
    getTracer(name: string): { startSpan(name: string, options: object, context: SdkContext): SdkSpan }
  }
  readonly context?: { active(): SdkContext; with<A>(context: SdkContext, run: () => A): A }
}

const registry = (): Registry | undefined => Reflect.get(globalThis, registryKey)

/** Makes a minimal OpenTelemetry context, for programs that have no context manager. */
const contextOf = (values: ReadonlyMap<symbol, unknown>): SdkContext => ({
  getValue: (key) => values.get(key),
  setValue: (key, value) => contextOf(new Map(values).set(key, value)),
  deleteValue: (key) => contextOf(new Map(values).set(key, undefined))
})

const kinds: Readonly<Record<Tracer.SpanKind, number>> = { internal: 0, server: 1, client: 2, producer: 3, consumer: 4 }

const sampledFlag = 1
const errorStatus = 2

const timeOf = (nanos: bigint): Time => [Number(nanos / 1_000_000_000n), Number(nanos % 1_000_000_000n)]

/** Maps each of Effect's spans to the SDK's object for it, which also carries the `tracestate`. */
const originals = new WeakMap<Tracer.AnySpan, SdkParent>()

const toSdk = (span: Tracer.AnySpan): SdkParent => {
  const { sampled, spanId, traceId } = span
  const remote = () => ({ traceId, spanId, traceFlags: sampled ? sampledFlag : 0, isRemote: true })
  return originals.get(span) ?? { spanContext: remote }
}

const fromSdk = (original: SdkParent): Tracer.ExternalSpan => {
  const { spanId, traceFlags, traceId } = original.spanContext()
  const span = Tracer.externalSpan({ traceId, spanId, sampled: (traceFlags & sampledFlag) !== 0 })
  originals.set(span, original)
  return span
}

const toLink = ({ attributes, span }: Tracer.SpanLink) => ({ context: toSdk(span).spanContext(), attributes })

/**
 * Returns the SDK's active context with its span replaced by `span`, or removed if that is
 * `undefined`. Other values, such as the baggage, stay.
 */
const contextIn = (span: Tracer.AnySpan | undefined): SdkContext => {
  const active = registry()?.context?.active() ?? contextOf(new Map())
  return span === undefined ? active.deleteValue(spanKey) : active.setValue(spanKey, toSdk(span))
}

const finish = (original: SdkSpan, exit: Exit.Exit<unknown, unknown>, time: Time): void => {
  const type = errorType(exit)
  if (type !== undefined && Exit.isFailure(exit)) {
    const error = Cause.squash(exit.cause)
    const message = error instanceof Error ? error.message : typeof error === "string" ? error : type
    original.setAttribute("error.type", type)
    original.setStatus({ code: errorStatus, message })
    original.recordException(error instanceof Error ? error : message, time)
  }
  original.end(time)
}

/**
 * Calls the SDK and ignores any exception, because a faulty span processor of the program must not
 * fail a request or stop a server.
 */
const guarded = <A>(call: () => A): A | undefined => {
  try {
    return call()
  } catch (error) {
    registry()?.diag?.error("titan-raft has lost a span", error)
    return undefined
  }
}

const tracer = Tracer.make({
  span: (options) => {
    const { kind, links, name, parent, startTime } = options
    const original = guarded(() =>
      registry()?.trace?.getTracer("titan-raft").startSpan(
        name,
        { kind: kinds[kind], startTime: timeOf(startTime), links: links.map(toLink) },
        contextIn(Option.getOrUndefined(parent))
      )
    )
    if (original === undefined) return Tracer.nativeTracer.span({ ...options, sampled: false })
    const attributes = new Map<string, unknown>()
    const span: Tracer.Span = {
      ...options,
      ...fromSdk(original),
      _tag: "Span",
      annotations: options.annotations,
      status: { _tag: "Started", startTime },
      attributes,
      attribute: (key, value) => {
        attributes.set(key, value)
        original.setAttribute(key, value)
      },
      event: (event, time, details) => void original.addEvent(event, details, timeOf(time)),
      addLinks: (more) => void original.addLinks?.(more.map(toLink)),
      end: (endTime, exit) => {
        Object.assign(span, { status: { _tag: "Ended", startTime, endTime, exit } })
        guarded(() => finish(original, exit, timeOf(endTime)))
      }
    }
    originals.set(span, original)
    return span
  }
})

/** Returns a tracer if the program has registered an SDK. */
export const registered = (): Tracer.Tracer | undefined => registry()?.trace === undefined ? undefined : tracer

/** Returns the tracer and the active span of the calling code, if the program has an SDK. */
export const ofCaller = (): Context.Context<never> | undefined => {
  if (registered() === undefined) return undefined
  const active = registry()?.context?.active().getValue(spanKey) as SdkParent | undefined
  const traced = Context.make(Tracer.Tracer, tracer)
  return active === undefined ? traced : Context.add(traced, Tracer.ParentSpan, fromSdk(active))
}

/** Calls a function of the program with `span` as the active span, if `span` belongs to the SDK. */
export const activating = <A>(span: Tracer.AnySpan | undefined, call: () => A): A => {
  const manager = span !== undefined && originals.has(span) ? registry()?.context : undefined
  return manager === undefined ? call() : manager.with(contextIn(span), call)
}
