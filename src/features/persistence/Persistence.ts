/**
 * Effect's services for stored values, caches, queues and limits, backed by the key-value store of
 * a cluster. Each layer replaces one of Effect's own, such as those for Redis and SQL.
 *
 * @since 0.2.0
 */
export * from "../cache/Caches.ts"
export * from "../circuit-breaker/CircuitBreakers.ts"
export { Contended } from "../expiring-state/AtomicUpdates.ts"
export * from "../queue/PersistedQueueStore.ts"
export * from "../rate-limit/RateLimits.ts"
export * from "./Values.ts"
