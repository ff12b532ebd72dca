// Text, formatting and addresses.
export * from './format';
export * from './router';
export * from './text';
