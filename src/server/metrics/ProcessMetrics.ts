/** Metrics of the process and of its event loop. */
import { counter, each, gauge, type Metric } from "./Metric.ts"

export const processes: ReadonlyArray<Metric> = [
  gauge(
    "titan_event_loop_delay_seconds",
    "Delay of the event loop in the last 30 to 60 seconds: median (0.5), 99th percentile (0.99) and maximum (1)",
    ({ eventLoop }) => {
      if (eventLoop === undefined) return undefined
      const { max, median, p99 } = eventLoop.delay()
      return each("quantile", { "0.5": median, "0.99": p99, "1": max })
    },
    "quantile"
  ),
  counter(
    "titan_event_loop_blocked_total",
    "How often the event loop was blocked for longer than an election timeout",
    ({ eventLoop }) => eventLoop?.blocked()
  ),
  counter(
    "titan_event_loop_long_pauses_total",
    "How often the event loop was blocked for longer than an election timeout and longer than a second",
    ({ eventLoop }) => eventLoop?.longPauses?.()
  ),
  counter("process_cpu_user_seconds_total", "User CPU time of this process", ({ use }) => use.cpu.user / 1e6),
  counter(
    "process_cpu_system_seconds_total",
    "System CPU time of this process",
    ({ use }) => use.cpu.system / 1e6
  ),
  counter(
    "process_cpu_seconds_total",
    "Total CPU time of this process",
    ({ use }) => (use.cpu.user + use.cpu.system) / 1e6
  ),
  gauge(
    "process_start_time_seconds",
    "Start time of this process, in seconds since 1970",
    ({ use }) => use.startedSeconds
  ),
  gauge("process_resident_memory_bytes", "Resident memory of this process", ({ use }) => use.memory.rss),
  gauge("process_open_fds", "Open files of this process, including connections", ({ use }) => use.openFiles),
  gauge("process_max_fds", "Maximum number of open files", ({ use }) => use.openFilesMax),
  gauge("nodejs_heap_size_total_bytes", "Size of the JavaScript heap", ({ use }) => use.memory.heapTotal),
  gauge("nodejs_heap_size_used_bytes", "Used part of the JavaScript heap", ({ use }) => use.memory.heapUsed),
  gauge(
    "nodejs_heap_size_limit_bytes",
    "Limit of the JavaScript heap: Node ends a process that needs more",
    ({ use }) => use.heapBytesMax
  ),
  gauge(
    "nodejs_external_memory_bytes",
    "Memory outside the JavaScript heap that belongs to JavaScript objects, such as buffers",
    ({ use }) => use.memory.external
  )
]
