/** Collects the errors in a node's settings, each with the place where the operator must fix it. */
import { SETTINGS } from '../../../protocol/config/settings.js';
import type { FileMistake, YamlFile } from '../../../protocol/config/yaml-file.js';
import { ConcordError } from '../../../protocol/errors.js';
import { didYouMean } from '../../../protocol/util/closest-name.js';

/** `line` is 0 if the setting is not in the file. `place` is absent if only the file is concerned. */
type SettingMistake = FileMistake & { readonly place?: string };

const NO_POSITION = { line: 0, column: 0 };

export class ConfigErrors {
  readonly all: SettingMistake[] = [];
  readonly #file: string | undefined;
  readonly #parsed: YamlFile;

  constructor(file: string | undefined, parsed: YamlFile) {
    this.#file = file;
    this.#parsed = parsed;
  }

  get isEmpty(): boolean {
    return this.all.length === 0;
  }

  addUnknownSetting(name: string): void {
    const advice = didYouMean(name, ['version', ...Object.keys(SETTINGS)]);
    this.all.push({ ...this.#parsed.locateKey([name]), message: `${name}: unknown setting${advice}` });
  }

  /**
   * The error gets the line of the first of `settings` that is in the file. A setting can be a path, as in `peers.n2`.
   * `origins` are the sources of the invalid values, as in `ResolvedConfig`.
   */
  add(message: string, settings: readonly string[], origins: readonly string[] = []): void {
    const places = origins
      .filter((origin) => origin !== 'default')
      .map((origin) => (origin !== this.#file && origin.startsWith('--') ? 'command line' : origin));
    const isInFile = origins.length === 0 || origins.includes(this.#file ?? '');
    const paths = settings.map((setting) => setting.split('.'));
    const path = isInFile ? paths.find(([name]) => this.#parsed.document.has(name)) : undefined;
    const position = path === undefined ? NO_POSITION : this.#parsed.locateKey(path);
    const isShared = places.some((place) => place !== this.#file);
    this.all.push({ ...position, message, ...(isShared && { place: [...new Set(places)].join(' and ') }) });
  }
}

/** Lists all mistakes in one message, grouped by their place. */
export function toConfigError(file: string | undefined, mistakes: readonly SettingMistake[]): ConcordError {
  const byPlace = new Map<string, string[]>();
  for (const { place, line, message } of mistakes.toSorted((a, b) => a.line - b.line)) {
    const heading = place ?? `${file ?? 'command line'}${line === 0 ? '' : `, line ${line}`}`;
    byPlace.set(heading, [...(byPlace.get(heading) ?? []), message]);
  }
  const parts = [...byPlace].map(([heading, messages]) => `${heading}: ${messages.join('; ')}`);
  return new ConcordError('BAD_CONFIG', parts.join('; '));
}
