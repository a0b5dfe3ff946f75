import { formatValue } from '../../../syntax/format-value.js';

/** Lists fencing tokens as `--fence` takes them: `lock:token`, in quotes if the name needs them. */
export function describeTokens(holds: readonly { readonly lock: string; readonly token: number | null }[]): string {
  const fences = holds.map(({ lock, token }) => formatValue(`${lock}:${token}`));
  return `fencing ${fences.length === 1 ? 'token' : 'tokens'} ${fences.join(' ')}`;
}
