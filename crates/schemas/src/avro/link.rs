//! Connects the types of a schema after they are parsed.
//!
//! A name may be used before its definition, and may be defined several times. Such names can form chains of any
//! length, so nothing here recurses.

use std::collections::HashMap;

use super::{Schema, Type};

impl Schema {
    /// Makes the types from the index `start` on refer to each value of `targets` instead of its key.
    pub(super) fn redirect(&mut self, start: usize, targets: &HashMap<usize, usize>) {
        let redirect = |ty: &mut usize| *ty = targets.get(ty).copied().unwrap_or(*ty);
        for ty in &mut self.types[start..] {
            match ty {
                Type::Record { fields, .. } => fields.iter_mut().for_each(|field| redirect(&mut field.ty)),
                Type::Array(inner) | Type::Map(inner) => redirect(inner),
                Type::Union(branches) => branches.iter_mut().for_each(redirect),
                _ => {}
            }
        }
    }

    /// Treats all definitions of a name as one type, provided that they agree. Within the schema's own text, the first
    /// one replaces the others. An own copy of a referenced type stays, because it is part of the canonical text.
    pub(super) fn merge_definitions(&mut self) {
        let mut firsts = HashMap::new();
        let mut own_firsts = HashMap::new();
        let mut own_repeats = HashMap::new();
        for (index, ty) in self.types.iter().enumerate().filter(|(_, ty)| ty.is_named()) {
            let first = *firsts.entry(ty.name()).or_insert(index);
            if first != index {
                self.repeats.insert(index, first);
            }
            if index >= self.first_own {
                let first = *own_firsts.entry(ty.name()).or_insert(index);
                own_repeats.extend((first != index).then_some((index, first)));
            }
        }
        // A definition is printed with only the names of its inner types, so one conflict puts all others in doubt.
        let conflict = (0..self.types.len()).find(|index| {
            self.repeats.get(index).is_some_and(|first| self.definition(*first) != self.definition(*index))
        });
        let Some(conflict) = conflict else {
            if let Some(repeat) = own_repeats.keys().min() {
                let name = self.types[*repeat].name();
                self.leniency.get_or_insert_with(|| {
                    format!("the type {name} is defined twice; refer to it by its name the second time")
                });
            }
            return self.redirect(self.first_own, &own_repeats);
        };
        self.repeats.clear();
        // Otherwise the order of the text decides which definition a name means, and printing keeps that order.
        if !own_repeats.is_empty() || self.uses_later_names {
            let name = self.types[conflict].name();
            self.flaw.get_or_insert_with(|| format!("the type {name} is defined twice, in different ways"));
        }
    }

    /// Returns the first of the definitions that agree with this one.
    pub(super) fn first_definition(&self, ty: usize) -> usize {
        self.repeats.get(&ty).copied().unwrap_or(ty)
    }

    /// Computes the `layout` of each record, after those of the records that are its fields.
    pub(super) fn lay_out(&mut self) {
        let mut is_started = vec![false; self.types.len()];
        let mut pending: Vec<_> = (0..self.types.len()).rev().map(Step::Start).collect();
        while let Some(step) = pending.pop() {
            let (Step::Start(index) | Step::Finish(index)) = step;
            let Type::Record { fields, .. } = &self.types[index] else { continue };
            // Until it is finished, a record counts as endless. That is right for one that contains itself.
            let mut new = vec![index, index];
            match step {
                Step::Start(_) if is_started[index] => continue,
                Step::Start(_) => {
                    is_started[index] = true;
                    pending.push(Step::Finish(index));
                    pending.extend(fields.iter().map(|field| Step::Start(field.ty)));
                }
                Step::Finish(_) => {
                    let parts: Vec<_> = fields.iter().filter_map(|field| self.content(field.ty)).collect();
                    if parts != [index] {
                        new = parts;
                    }
                }
            }
            if let Type::Record { layout, .. } = &mut self.types[index] {
                *layout = new;
            }
        }
    }

    /// Returns the innermost type with the same encoding, or `None` if that takes no bytes.
    fn content(&self, mut ty: usize) -> Option<usize> {
        while let Type::Record { layout, .. } = &self.types[ty]
            && let [only] = layout[..]
        {
            ty = only;
        }
        Some(ty).filter(|ty| !self.types[*ty].is_empty())
    }
}

#[derive(Clone, Copy)]
enum Step {
    Start(usize),
    Finish(usize),
}
