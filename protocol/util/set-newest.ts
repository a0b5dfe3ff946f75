/** Makes `key` the newest entry of `map`, and deletes the oldest entry if the map then has more than `size_max`. */
export function setNewest<K, V>(map: Map<K, V>, key: K, value: V, size_max: number): void {
  map.delete(key);
  if (map.set(key, value).size > size_max) map.delete(map.keys().next().value as K);
}
