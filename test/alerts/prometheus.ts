/** Runs a private Prometheus server with the configuration and rules of configs/prometheus. */
import { type ChildProcess, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { findFreeAddresses } from '../../tui/supervisor/ports.js';
import { until } from '../support/until.js';

/** The names of the firing and pending alerts, without duplicates. */
export interface ActiveAlerts {
  readonly firing: readonly string[];
  readonly pending: readonly string[];
}

interface Alert {
  readonly state: 'firing' | 'pending';
  readonly labels: { readonly alertname: string };
}

export class Prometheus implements AsyncDisposable {
  readonly #directory: string;
  readonly #address: string;
  readonly #child: ChildProcess;

  private constructor(directory: string, address: string) {
    this.#directory = directory;
    this.#address = address;
    const flags = [
      `--config.file=${join(directory, 'prometheus.yml')}`,
      `--storage.tsdb.path=${join(directory, 'data')}`,
    ];
    this.#child = spawn('prometheus', [...flags, `--web.listen-address=${address}`, '--log.level=warn'], {
      stdio: 'inherit',
    });
    // Prometheus must not outlive this process.
    process.once('exit', () => this.#child.kill());
  }

  /** `directory` contains the configuration and the alert rules. `nodes` maps each node ID to its HTTP address. */
  static async start(directory: string, nodes: ReadonlyMap<string, string>): Promise<Prometheus> {
    const [address = ''] = await findFreeAddresses(1);
    writeScrapeTargets(directory, nodes);
    const prometheus = new Prometheus(directory, address);
    const isReady = () =>
      fetch(`http://${address}/-/ready`).then(
        ({ ok }) => ok,
        () => false,
      );
    await until('prometheus is ready', isReady);
    return prometheus;
  }

  /** Rewrites the file of scrape targets, which Prometheus reloads automatically. */
  setTargets(nodes: ReadonlyMap<string, string>): void {
    writeScrapeTargets(this.#directory, nodes);
  }

  /** Returns the firing and pending alerts, except those named in `ignored`. */
  async alerts(ignored: readonly string[]): Promise<ActiveAlerts> {
    const { alerts } = (await this.#callApi('alerts')) as { alerts: Alert[] };
    const namesInState = (state: Alert['state']) =>
      [...new Set(alerts.filter((alert) => alert.state === state).map(({ labels }) => labels.alertname))]
        .filter((name) => !ignored.includes(name))
        .sort();
    return { firing: namesInState('firing'), pending: namesInState('pending') };
  }

  /** Returns the number of series that match a query. @throws Error if Prometheus rejects the query */
  async countSeries(query: string): Promise<number> {
    const { result } = (await this.#callApi(`query?query=${encodeURIComponent(query)}`)) as { result: unknown[] };
    return result.length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const closed = new Promise((resolve) => this.#child.once('close', resolve));
    this.#child.kill();
    await closed;
  }

  async #callApi(endpoint: string): Promise<unknown> {
    const response = await fetch(`http://${this.#address}/api/v1/${endpoint}`);
    const { status, data, error } = (await response.json()) as { status: string; data: unknown; error?: string };
    if (status !== 'success') throw new Error(`${endpoint}: ${error}`);
    return data;
  }
}

function writeScrapeTargets(directory: string, nodes: ReadonlyMap<string, string>): void {
  const targets = [...nodes].map(([node, address]) => ({ labels: { cluster: 'drill', node }, targets: [address] }));
  writeFileSync(join(directory, 'nodes.yml'), stringify(targets));
}
