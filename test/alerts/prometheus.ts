/** A Prometheus of one's own, with the files of configs/prometheus. */
import { type ChildProcess, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { findFreeAddresses } from '../../tui/cluster/ports.js';
import { until } from '../integration/until.js';

/** Names of alerts, each once. */
export interface Told {
  readonly firing: readonly string[];
  readonly pending: readonly string[];
}

interface Alert {
  readonly state: 'firing' | 'pending';
  readonly labels: { readonly alertname: string };
}

export class Prometheus implements AsyncDisposable {
  readonly #folder: string;
  readonly #address: string;
  readonly #child: ChildProcess;

  private constructor(folder: string, address: string) {
    this.#folder = folder;
    this.#address = address;
    const flags = [`--config.file=${join(folder, 'prometheus.yml')}`, `--storage.tsdb.path=${join(folder, 'data')}`];
    this.#child = spawn('prometheus', [...flags, `--web.listen-address=${address}`, '--log.level=warn'], {
      stdio: 'inherit',
    });
    // It must not outlive this process.
    process.once('exit', () => this.#child.kill());
  }

  /** `folder` has its configuration and the rules. `nodes`: where each answers. */
  static async start(folder: string, nodes: ReadonlyMap<string, string>): Promise<Prometheus> {
    const [address = ''] = await findFreeAddresses(1);
    writeNodes(folder, nodes);
    const prometheus = new Prometheus(folder, address);
    const isReady = () =>
      fetch(`http://${address}/-/ready`).then(
        ({ ok }) => ok,
        () => false,
      );
    await until('prometheus is ready', isReady);
    return prometheus;
  }

  /** It finds out by itself. */
  watch(nodes: ReadonlyMap<string, string>): void {
    writeNodes(this.#folder, nodes);
  }

  /** All alerts except the named ones. */
  async alerts(ignored: readonly string[]): Promise<Told> {
    const { alerts } = (await this.#ask('alerts')) as { alerts: Alert[] };
    const of = (state: Alert['state']) =>
      [...new Set(alerts.filter((one) => one.state === state).map(({ labels }) => labels.alertname))]
        .filter((name) => !ignored.includes(name))
        .sort();
    return { firing: of('firing'), pending: of('pending') };
  }

  /** How many series answer a query. @throws Error when it is refused */
  async count(query: string): Promise<number> {
    const { result } = (await this.#ask(`query?query=${encodeURIComponent(query)}`)) as { result: unknown[] };
    return result.length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const ended = new Promise((resolve) => this.#child.once('close', resolve));
    this.#child.kill();
    await ended;
  }

  async #ask(what: string): Promise<unknown> {
    const answer = await fetch(`http://${this.#address}/api/v1/${what}`);
    const { status, data, error } = (await answer.json()) as { status: string; data: unknown; error?: string };
    if (status !== 'success') throw new Error(`${what}: ${error}`);
    return data;
  }
}

function writeNodes(folder: string, nodes: ReadonlyMap<string, string>): void {
  const targets = [...nodes].map(([node, address]) => ({ labels: { cluster: 'drill', node }, targets: [address] }));
  writeFileSync(join(folder, 'nodes.yml'), stringify(targets));
}
