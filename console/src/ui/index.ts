// The shared components. README.md describes them.
export * from './basics';
export * from './change';
export * from './chart';
export * from './copy';
export { Dialog, Drawer, Menu, type MenuItem } from './dialog';
export * from './fields';
export * from './layout';
export * from './states';
export * from './table';
