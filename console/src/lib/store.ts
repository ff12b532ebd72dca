// A value outside the component tree that components can subscribe to.
import { useLayoutEffect, useState } from 'preact/hooks';

export class Store<T> {
  private readonly listeners = new Set<() => void>();

  constructor(public value: T) {}

  set(value: T) {
    if (value === this.value) return;
    this.value = value;
    for (const listener of [...this.listeners]) listener();
  }

  /** Returns the function that ends the subscription. */
  subscribe(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }
}

export function useStore<T>(store: Store<T>): T {
  const [, rerender] = useState({});
  const { value } = store;
  useLayoutEffect(() => {
    if (store.value !== value) rerender({});
    return store.subscribe(() => rerender({}));
  }, [store, value]);
  return value;
}
