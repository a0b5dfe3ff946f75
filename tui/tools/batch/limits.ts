/** Size limits of a batch. A file that exceeds one is rejected before anything runs. */

export const BATCH_LIMITS = {
  file_bytes_max: 1 << 20,
  /** Maximum number of steps written in a batch file, including those nested in `do`. */
  steps_max: 2000,
  /** Maximum commands in a batch run: steps times repeats times clients, not counting retries under `within`. */
  runs_max: 1_000_000,
  /** Maximum number of clients, including the copies that `count` creates. Every client connects to every node. */
  clients_max: 64,
  /** Maximum number of apps, including the copies that `count` creates. Each has a watchdog process. */
  apps_max: 32,
  /** The number of lines of output that are kept for each copy of an app. */
  app_lines_max: 100,
  app_line_length_max: 1000,
  nesting_depth_max: 8,
  variables_max: 200,
  /** Maximum total size of one client's captured variables, as computed by `estimateBytes`. */
  captured_bytes_max: 4 << 20,
  temp_nodes_max: 9,
  drill_message_bytes_max: 900_000,
  name_length_max: 64,
  reported_errors_max: 100,
} as const;
