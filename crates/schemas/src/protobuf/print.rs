//! Prints a file in the layout that Confluent's registry serves.

use super::ast::{
    Declarations, Enum, Field, File, ImportKind, Label, MAX_FIELD_NUMBER, Message, Range, Reserved, Service,
    Setting, Type, Value, scalar_name,
};
use super::scan::escape;

pub(super) fn file(file: &File) -> String {
    let mut out = Printer::default();
    if let Some(syntax) = file.syntax.name() {
        out.line(&["syntax = \"", syntax, "\";"]);
    }
    if !file.package.is_empty() {
        out.line(&["package ", &file.package, ";"]);
    }
    out.section();
    for (kind, word) in
        [(ImportKind::Plain, ""), (ImportKind::Public, "public "), (ImportKind::Weak, "weak ")]
    {
        for (_, path) in file.imports.iter().filter(|(it, _)| *it == kind) {
            out.line(&["import ", word, &quoted(path.as_bytes()), ";"]);
        }
    }
    out.options(&file.options);
    out.declarations(&file.declared);
    out.section();
    file.services.iter().for_each(|service| out.service(service));
    out.text
}

/// Prints the entries of an option's value, without the braces.
pub(super) fn aggregate(entries: &[(String, Value)]) -> String {
    let mut out = Printer::default();
    out.entries(entries);
    out.text
}

#[derive(Default)]
struct Printer {
    text: String,
    depth: usize,
    /// Whether the next line starts a section.
    is_new_section: bool,
}

impl Printer {
    /// Puts a blank line before the next line, unless that is the first of its block.
    fn section(&mut self) {
        self.is_new_section = true;
    }

    fn start(&mut self, parts: &[&str]) {
        if std::mem::take(&mut self.is_new_section) && !self.text.is_empty() && !self.text.ends_with("{\n") {
            self.text.push('\n');
        }
        self.text.extend(std::iter::repeat_n("  ", self.depth));
        self.text.extend(parts.iter().copied());
    }

    fn line(&mut self, parts: &[&str]) {
        self.start(parts);
        self.text.push('\n');
    }

    /// Prints indented lines between two brackets.
    fn indented(&mut self, [open, close]: [&str; 2], lines: &dyn Fn(&mut Printer)) {
        self.text.extend([open, "\n"]);
        let length = self.text.len();
        self.depth += 1;
        lines(self);
        self.depth -= 1;
        self.is_new_section = false;
        if self.text.len() == length {
            self.text.pop();
            self.text += close;
        } else {
            self.start(&[close]);
        }
    }

    /// Ends the current line with a block of statements.
    fn block(&mut self, lines: &dyn Fn(&mut Printer)) {
        self.indented([" {", "}\n"], lines);
    }

    fn declarations(&mut self, declared: &Declarations) {
        self.section();
        for message in &declared.messages {
            self.start(&["message ", &message.name]);
            self.block(&|out| out.message(message));
        }
        for one in &declared.enums {
            self.start(&["enum ", &one.name]);
            self.block(&|out| out.enumeration(one));
        }
        self.section();
        for extend in &declared.extends {
            self.start(&["extend ", &extend.extendee]);
            self.block(&|out| out.fields(&extend.fields));
        }
    }

    fn message(&mut self, message: &Message) {
        self.reserved(&message.reserved, MAX_FIELD_NUMBER);
        self.options(&message.options);
        self.fields(&message.fields);
        self.section();
        for oneof in &message.oneofs {
            self.start(&["oneof ", &oneof.name]);
            self.block(&|out| {
                out.options(&oneof.options);
                out.fields(&oneof.fields);
            });
        }
        self.section();
        for extensions in &message.extensions {
            self.start(&["extensions ", &ranges(&extensions.ranges, MAX_FIELD_NUMBER)]);
            self.bracketed_options(&extensions.options);
            self.text += ";\n";
        }
        self.declarations(&message.declared);
    }

    fn fields(&mut self, fields: &[Field]) {
        self.section();
        for field in fields {
            let label = match field.label {
                Label::None => "",
                Label::Optional => "optional ",
                Label::Required => "required ",
                Label::Repeated => "repeated ",
            };
            let name = if let Type::Group(group) = &field.ty { &group.name } else { &field.name };
            self.start(&[label, &type_text(&field.ty), " ", name, " = ", &field.number.to_string()]);
            self.bracketed_options(&field.options);
            match &field.ty {
                Type::Group(group) => self.block(&|out| out.message(group)),
                _ => self.text += ";\n",
            }
        }
    }

    fn enumeration(&mut self, one: &Enum) {
        self.reserved(&one.reserved, i32::MAX);
        self.options(&one.options);
        self.section();
        for value in &one.values {
            self.start(&[&value.name, " = ", &value.number.to_string()]);
            self.bracketed_options(&value.options);
            self.text += ";\n";
        }
    }

    fn reserved(&mut self, statements: &[Reserved], max: i32) {
        for statement in statements {
            let list = match statement {
                Reserved::Numbers(numbers) => ranges(numbers, max),
                Reserved::Names(names) => {
                    names.iter().map(|name| quoted(name.as_bytes())).collect::<Vec<_>>().join(", ")
                }
            };
            self.line(&["reserved ", &list, ";"]);
        }
    }

    fn service(&mut self, service: &Service) {
        self.start(&["service ", &service.name]);
        self.block(&|out| {
            out.options(&service.options);
            out.section();
            for method in &service.methods {
                let side =
                    |(is_stream, ty): &(bool, String)| [if *is_stream { "stream " } else { "" }, ty].concat();
                let [request, response] = method.sides.each_ref().map(side);
                out.start(&["rpc ", &method.name, "(", &request, ") returns (", &response, ")"]);
                match method.options.is_empty() {
                    true => out.text += ";\n",
                    false => out.block(&|out| out.options(&method.options)),
                }
            }
        });
    }

    fn options(&mut self, options: &[Setting]) {
        self.section();
        for option in options {
            self.start(&["option "]);
            self.setting(option);
            self.text += ";\n";
        }
    }

    fn bracketed_options(&mut self, options: &[Setting]) {
        match options {
            [] => {}
            [option] => {
                self.text += " [";
                self.setting(option);
                self.text += "]";
            }
            _ => self.indented([" [", "]"], &|out| out.list(options, Printer::setting)),
        }
    }

    fn setting(&mut self, option: &Setting) {
        self.text.extend([&option.name.join("."), " = "]);
        self.value(&option.value);
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Word(word) => self.text += word,
            Value::Text(text) => self.text += &quoted(text),
            Value::List(items) => self.indented(["[", "]"], &|out| out.list(items, Printer::value)),
            Value::Message(entries) => self.indented(["{", "}"], &|out| out.entries(entries)),
        }
    }

    fn entries(&mut self, entries: &[(String, Value)]) {
        self.list(entries, |out, (key, value)| {
            out.text.extend([key, ": "]);
            out.value(value);
        });
    }

    /// Prints each item on its own line, with commas between them.
    fn list<T>(&mut self, items: &[T], print: fn(&mut Printer, &T)) {
        for (index, item) in items.iter().enumerate() {
            self.start(&[]);
            print(self, item);
            self.text += if index + 1 < items.len() { ",\n" } else { "\n" };
        }
    }
}

fn type_text(ty: &Type) -> String {
    match ty {
        Type::Scalar(scalar) => scalar_name(*scalar).to_owned(),
        Type::Named(name) => name.clone(),
        Type::Map(key, value) => format!("map<{}, {}>", scalar_name(*key), type_text(value)),
        Type::Group(_) => "group".to_owned(),
    }
}

fn ranges(ranges: &[Range], max: i32) -> String {
    let text = |&(first, last): &Range| match last {
        _ if last == first => first.to_string(),
        _ if last == max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    };
    ranges.iter().map(text).collect::<Vec<_>>().join(", ")
}

fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", escape(bytes, true))
}
