//! Rewrites a WebAssembly module so that it compresses better, and removes the names of its functions.
//!
//! Deflate finds repetitions only within 32 KiB, and the linker scatters the instances of a generic function all over the
//! module. Sorting the functions by name puts those instances next to each other. The rewriting also shortens the
//! addresses, which the linker pads to five bytes.

use std::convert::Infallible;

use wasm_encoder::reencode::{Error, Reencode};
use wasm_encoder::{CodeSection, FunctionSection, Module};
use wasmparser::{
    CodeSectionReader, CustomSectionReader, FunctionSectionReader, KnownCustom, Name, Parser,
    Payload, TypeRef,
};

struct FunctionOrder {
    /// The functions that the module defines, in their new order. Each is given by its old
    /// position, not counting imported functions.
    order: Vec<usize>,
    /// Maps each function's old index to its new index. Imported functions come first, and their
    /// indexes do not change.
    new_indexes: Vec<u32>,
}

pub(crate) fn sort(module: &[u8]) -> Result<Vec<u8>, Error> {
    let mut sorted = Module::new();
    FunctionOrder::of(module)?.parse_core_module(&mut sorted, Parser::new(0), module)?;
    Ok(sorted.finish())
}

impl FunctionOrder {
    fn of(module: &[u8]) -> Result<FunctionOrder, Error> {
        let (mut imported, mut functions) = (0, Vec::new());
        for payload in Parser::new(0).parse_all(module) {
            match payload? {
                Payload::ImportSection(imports) => {
                    for import in imports.into_imports() {
                        imported += u32::from(matches!(import?.ty, TypeRef::Func(_)));
                    }
                }
                Payload::CodeSectionEntry(body) => functions.push(("", body.as_bytes().len())),
                Payload::CustomSection(section) => {
                    let KnownCustom::Name(subsections) = section.as_known() else { continue };
                    for subsection in subsections {
                        let Name::Function(names) = subsection? else { continue };
                        for naming in names {
                            let naming = naming?;
                            if let Some(position) = naming.index.checked_sub(imported) {
                                functions[position as usize].0 = without_hash(naming.name);
                            }
                        }
                    }
                }
                _ => {}
            }
        }
        let mut order: Vec<usize> = (0..functions.len()).collect();
        order.sort_by_key(|position| functions[*position]);
        let mut new_indexes: Vec<u32> = (0..).take(imported as usize + order.len()).collect();
        for (index, position) in (imported..).zip(&order) {
            new_indexes[imported as usize + position] = index;
        }
        Ok(FunctionOrder { order, new_indexes })
    }
}

/// Strips the hash from a mangled name. Instances of one generic function differ only in that hash,
/// so without it they are sorted by size.
fn without_hash(name: &str) -> &str {
    name.rsplit_once("17h").map_or(name, |(start, _)| start)
}

impl Reencode for FunctionOrder {
    type Error = Infallible;

    fn function_index(&mut self, old: u32) -> Result<u32, Error> {
        Ok(self.new_indexes[old as usize])
    }

    fn parse_function_section(
        &mut self,
        functions: &mut FunctionSection,
        section: FunctionSectionReader<'_>,
    ) -> Result<(), Error> {
        let types = section.into_iter().collect::<Result<Vec<_>, _>>()?;
        for position in &self.order {
            functions.function(types[*position]);
        }
        Ok(())
    }

    fn parse_code_section(
        &mut self,
        code: &mut CodeSection,
        section: CodeSectionReader<'_>,
    ) -> Result<(), Error> {
        let bodies = section.into_iter().collect::<Result<Vec<_>, _>>()?;
        let order = self.order.clone();
        order.into_iter().try_for_each(|it| self.parse_function_body(code, bodies[it].clone()))
    }

    fn parse_custom_section(
        &mut self,
        _: &mut Module,
        _: CustomSectionReader<'_>,
    ) -> Result<(), Error> {
        Ok(())
    }
}
