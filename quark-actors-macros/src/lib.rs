//! The attribute `#[actor]`, which makes the async methods of an `impl` block remotely callable.

mod operations;
mod refusal;

use proc_macro::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::spanned::Spanned as _;
use syn::{
    Attribute, FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, Pat, ReturnType, Signature, Type,
    parse_macro_input,
};

/// Implements `Actor` for a type and generates a typed reference for calling it: `CartRef` for `Cart`.
///
/// The argument `state = Basket` names the type of the state; the default is `()`. `name = "Cart"` overrides the name of the
/// actor type. `silence_timeout = …` sets that, and any other argument the field of `messages::OperationOptions` with its name.
/// Each `async fn` becomes a method that can be called from other silos and languages:
///
/// - `async fn add(&self, basket: &mut Turn<Basket>, item: String) -> Result<u32>` is a turn.
/// - `#[interleaved] async fn total(&self, basket: Beside<Basket>) -> u32` runs concurrently with turns.
/// - `#[job] async fn ship(&self, basket: Beside<Basket>)` is a job: it runs like an interleaved method, but is started by a
///   message, and goes on after a crash. `#[job(timeout = …)]` cancels it after that time, and `#[job(strict = false)]`
///   lets it run new steps in the past, for which it is otherwise held.
/// - `async fn on_job_end(&self, basket: &mut Turn<Basket>, status: String)` is sent the status with which each job ends.
/// - `on_activate` and `on_deactivate` run on activation and deactivation.
/// - `fn upgrade(&self, schema: u32, state: Old) -> Option<Basket>` converts states stored with a different schema. `Old`
///   is any type that can be deserialized.
///
/// Functions that are not `async`, and those whose names begin with `_`, cannot be called remotely. Timers, reminders and
/// the actor's own messages can call an `async fn _name` if it takes a `&mut Turn`, or is a job.
#[proc_macro_attribute]
pub fn actor(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut state = None;
    let mut name = None;
    let mut silence_timeout = None;
    let mut settings = Vec::new();
    let parser = syn::meta::parser(|meta| {
        if meta.path.is_ident("state") {
            state = Some(meta.value()?.parse()?);
        } else if meta.path.is_ident("name") {
            name = Some(meta.value()?.parse::<syn::LitStr>()?);
        } else if meta.path.is_ident("silence_timeout") {
            silence_timeout = Some(meta.value()?.parse()?);
        } else {
            // The compiler names the fields that there are.
            settings.push((meta.path.require_ident()?.clone(), meta.value()?.parse()?));
        }
        Ok(())
    });
    parse_macro_input!(arguments with parser);
    let block = parse_macro_input!(item as ItemImpl);
    expand(state, name, silence_timeout, &settings, block)
        .unwrap_or_else(|error| error.to_compile_error())
        .into()
}

/// Implements `Refusal` for a struct or an enum, and converts it to an `Error`, so that methods can return it.
#[proc_macro_derive(Refusal)]
pub fn derive_refusal(item: TokenStream) -> TokenStream {
    refusal::expand(&parse_macro_input!(item as syn::DeriveInput)).into()
}

/// An actor method, parsed from the `impl` block.
struct Method {
    signature: Signature,
    documentation: Vec<Attribute>,
    /// Also true for a job.
    is_interleaved: bool,
    is_job: bool,
    timeout: Option<syn::Expr>,
    is_strict: bool,
    parameters: Vec<(Ident, Type)>,
}

fn expand(
    state: Option<Type>,
    name: Option<syn::LitStr>,
    silence_timeout: Option<syn::Expr>,
    settings: &[(Ident, syn::Expr)],
    mut block: ItemImpl,
) -> syn::Result<proc_macro2::TokenStream> {
    let silence_timeout =
        silence_timeout.map(|limit| quote!(fn silence_timeout() -> ::std::time::Duration { #limit }));
    let Type::Path(path) = &*block.self_ty else {
        return Err(syn::Error::new_spanned(&block.self_ty, "an actor is a type of its own"));
    };
    let Some(ident) = path.path.segments.last().map(|segment| segment.ident.clone()) else {
        return Err(syn::Error::new_spanned(path, "an actor is a type of its own"));
    };
    let (state, state_check) = state.map_or_else(|| unnamed_state(&block), |state| (state, quote!()));
    let this = &block.self_ty;
    let name = name.unwrap_or_else(|| syn::LitStr::new(&ident.to_string(), ident.span()));
    let (mut methods, mut private, mut hooks) = (Vec::new(), Vec::new(), Vec::new());
    let mut private_jobs = Vec::new();
    for item in &mut block.items {
        let ImplItem::Fn(function) = item else { continue };
        if function.sig.ident == "upgrade" && function.sig.asyncness.is_none() {
            hooks.push(quote! {
                fn upgrade(&self, schema: u32, data: &[u8]) -> ::quark_actors::Result<::std::option::Option<#state>> {
                    Ok(<#this>::upgrade(self, schema, ::quark_actors::decode(data)?))
                }
            });
        }
        if function.sig.asyncness.is_none() {
            continue;
        }
        if function.sig.ident.to_string().starts_with('_') {
            if function.attrs.iter().any(|attribute| attribute.path().is_ident("job")) {
                private_jobs.push(method(function)?);
            } else if takes_turn(function) {
                private.push(method(function)?);
            }
            continue;
        }
        match function.sig.ident.to_string().as_str() {
            "on_activate" => hooks.push(quote! {
                async fn on_activate(&self, turn: &mut ::quark_actors::Turn<#state>) -> ::quark_actors::Result<()> {
                    <#this>::on_activate(self, turn).await
                }
            }),
            "on_deactivate" => hooks.push(quote! {
                async fn on_deactivate(&self, turn: &mut ::quark_actors::Turn<#state>, reason: ::quark_actors::EndReason) {
                    <#this>::on_deactivate(self, turn, reason).await
                }
            }),
            "timeout" => {
                let problem = format!("`{ident}Ref::timeout` sets the time limit of calls; rename this method");
                return Err(syn::Error::new_spanned(&function.sig.ident, problem));
            }
            _ => methods.push(method(function)?),
        }
    }
    if methods.is_empty() {
        return Err(syn::Error::new_spanned(this, format!("{ident} has no `async fn` that could be called")));
    }
    let turns = methods.iter().filter(|method| !method.is_interleaved).map(|method| arm(this, method));
    let beside = methods.iter().chain(&private_jobs).filter(|method| method.is_interleaved);
    let beside = beside.map(|method| arm(this, method));
    let all: Vec<_> = methods.iter().chain(&private).chain(&private_jobs).collect();
    let (options, letters) = (operations::options(settings, &all), operations::letters(this, &name, &all));
    let keys = operations::keys(&methods);
    let interleaved = methods.iter().filter(|method| method.is_interleaved);
    let interleaved = interleaved.map(|method| name_of(&method.signature.ident));
    let names = methods.iter().map(|method| name_of(&method.signature.ident)).collect::<Vec<_>>().join(", ");
    let described = methods.iter().map(describe);
    let private_names = private.iter().map(|method| name_of(&method.signature.ident));
    let scheduled = private.iter().map(|method| arm(this, method));
    let scheduled = (!private.is_empty()).then(|| {
        quote! {
            async fn scheduled(
                &self,
                access: &mut ::quark_actors::Turn<#state>,
                method: &str,
                payload: &[u8],
            ) -> ::std::result::Result<::quark_actors::Payload, ::quark_actors::MethodError> {
                match method {
                    #(#scheduled)*
                    _ => ::quark_actors::Actor::turn(self, access, method, payload).await,
                }
            }
        }
    });
    let unknown = quote! {
        _ => ::std::result::Result::Err(::quark_actors::MethodError::Rejected(::quark_actors::Error::invalid(
            "method", method, concat!(#name, " has only ", #names),
        ))),
    };
    let reference = format_ident!("{ident}Ref");
    let calls = methods.iter().map(call);
    let documentation = format!("Refers to a `{ident}` by its id.");
    Ok(quote! {
        #block

        #state_check

        #letters

        impl ::quark_actors::Actor for #this {
            type State = #state;
            const NAME: &'static str = #name;
            const INTERLEAVED: &'static [&'static str] = &[#(#interleaved),*];
            const METHODS: &'static [(&'static str, &'static str)] = &[#(#described),*];
            const PRIVATE: &'static [&'static str] = &[#(#private_names),*];

            #silence_timeout

            #options

            async fn turn(
                &self,
                access: &mut ::quark_actors::Turn<#state>,
                method: &str,
                payload: &[u8],
            ) -> ::std::result::Result<::quark_actors::Payload, ::quark_actors::MethodError> {
                match method {
                    #(#turns)*
                    #unknown
                }
            }

            async fn interleaved(
                &self,
                access: ::quark_actors::Beside<#state>,
                method: &str,
                payload: &[u8],
            ) -> ::std::result::Result<::quark_actors::Payload, ::quark_actors::MethodError> {
                match method {
                    #(#beside)*
                    #unknown
                }
            }

            #scheduled

            #(#hooks)*
        }

        #[doc = #documentation]
        #[derive(Clone)]
        pub struct #reference(::quark_actors::ActorRef);

        impl ::std::convert::AsRef<::quark_actors::ActorRef> for #reference {
            fn as_ref(&self) -> &::quark_actors::ActorRef {
                &self.0
            }
        }

        impl #this {
            #[doc = #documentation]
            pub fn at(
                caller: &::quark_actors::Caller,
                id: impl ::std::convert::Into<::quark_actors::Text>,
            ) -> #reference {
                #reference(::quark_actors::ActorRef::new(caller, #name, id))
            }
        }

        #[allow(dead_code, missing_docs)]
        impl #reference {
            /// Sets the time limit of calls.
            #[must_use]
            pub fn timeout(self, timeout: ::std::time::Duration) -> Self {
                Self(self.0.timeout(timeout))
            }

            #keys

            #(#calls)*
        }
    })
}

/// Returns the state that the methods take, with code that compiles only if that is `()`. So a forgotten `state =` causes
/// one error, which names it.
fn unnamed_state(block: &ItemImpl) -> (Type, proc_macro2::TokenStream) {
    let taken = block.items.iter().find_map(|item| {
        let ImplItem::Fn(function) = item else { return None };
        let (name, _) = access(function).filter(|_| function.sig.asyncness.is_some())?;
        let syn::PathArguments::AngleBracketed(arguments) = &name.arguments else { return None };
        let syn::GenericArgument::Type(state) = arguments.args.first()? else { return None };
        let is_plain =
            function.sig.generics.params.is_empty() && !quote!(#state).to_string().contains("Self");
        (is_plain && (name.ident == "Turn" || name.ident == "Beside")).then(|| state.clone())
    });
    let Some(state) = taken else { return (syn::parse_quote!(()), quote!()) };
    let check = quote_spanned!(state.span()=> const _: () = ::quark_actors::assert_no_state::<#state>(););
    (state, check)
}

/// Returns the name of the second parameter's type, and whether it is behind `&mut`.
fn access(function: &ImplItemFn) -> Option<(&syn::PathSegment, bool)> {
    let FnArg::Typed(second) = function.sig.inputs.iter().nth(1)? else { return None };
    let (kind, is_mutable) = match &*second.ty {
        Type::Reference(reference) => (&*reference.elem, reference.mutability.is_some()),
        other => (other, false),
    };
    let Type::Path(path) = kind else { return None };
    Some((path.path.segments.last()?, is_mutable))
}

/// Returns true if the second parameter is a `&mut Turn`.
fn takes_turn(function: &ImplItemFn) -> bool {
    access(function).is_some_and(|(name, is_mutable)| is_mutable && name.ident == "Turn")
}

/// Reads a method and removes the attributes `#[interleaved]` and `#[job]`.
fn method(function: &mut ImplItemFn) -> syn::Result<Method> {
    let before = function.attrs.len();
    let (job, mut timeout) = (function.attrs.iter().find(|attribute| attribute.path().is_ident("job")), None);
    let mut is_strict = true;
    if let Some(job) = job.filter(|job| matches!(job.meta, syn::Meta::List(_))) {
        job.parse_nested_meta(|meta| {
            if meta.path.is_ident("timeout") {
                timeout = Some(meta.value()?.parse()?);
            } else if meta.path.is_ident("strict") {
                is_strict = !meta.input.peek(syn::Token![=]) || meta.value()?.parse::<syn::LitBool>()?.value;
            } else {
                return Err(meta.error("a job takes only `timeout = …` and `strict`"));
            }
            Ok(())
        })?;
    }
    let is_job = job.is_some();
    function
        .attrs
        .retain(|attribute| !attribute.path().is_ident("interleaved") && !attribute.path().is_ident("job"));
    let mut inputs = function.sig.inputs.iter();
    let refused = |message: &str| syn::Error::new_spanned(&function.sig, message);
    if !matches!(inputs.next(), Some(FnArg::Receiver(receiver)) if receiver.mutability.is_none()) {
        return Err(refused("an actor's method begins with `&self`; what changes is in the state"));
    }
    if !matches!(inputs.next(), Some(FnArg::Typed(_))) {
        return Err(refused(
            "the second parameter is `&mut Turn<State>` or, if interleaved, `Beside<State>`",
        ));
    }
    let is_interleaved = function.attrs.len() < before;
    if !is_interleaved && access(function).is_some_and(|(name, _)| name.ident == "Beside") {
        return Err(refused("a method that takes `Beside` needs the attribute `#[interleaved]` or `#[job]`"));
    }
    if is_interleaved && takes_turn(function) {
        return Err(refused(
            "an `#[interleaved]` method or a `#[job]` takes `Beside<State>`, and changes the state with `in_turn`",
        ));
    }
    let parameters = inputs.map(|input| match input {
        FnArg::Typed(typed) => match &*typed.pat {
            Pat::Ident(name) => Ok((name.ident.clone(), (*typed.ty).clone())),
            other => Err(syn::Error::new_spanned(other, "a parameter needs a name")),
        },
        FnArg::Receiver(_) => Err(refused("`self` comes first")),
    });
    Ok(Method {
        is_interleaved,
        is_job,
        timeout,
        is_strict,
        documentation: function.attrs.iter().filter(|one| one.path().is_ident("doc")).cloned().collect(),
        parameters: parameters.collect::<syn::Result<_>>()?,
        signature: function.sig.clone(),
    })
}

/// The name by which callers know a method or parameter: `r#type` is `type`.
fn name_of(ident: &Ident) -> String {
    ident.unraw().to_string()
}

/// The name and signature of a method, as its callers see it.
fn describe(method: &Method) -> proc_macro2::TokenStream {
    let parameters =
        method.parameters.iter().map(|(name, kind)| format!("{}: {}", name_of(name), quote!(#kind)));
    let (returned, _) = result(&method.signature.output);
    let signature = format!("({}) -> {returned}", parameters.collect::<Vec<_>>().join(", "));
    let name = name_of(&method.signature.ident);
    quote!((#name, #signature))
}

/// Returns the type of a successful result, and whether the method returns a `Result`.
fn result(output: &ReturnType) -> (proc_macro2::TokenStream, bool) {
    let ReturnType::Type(_, returned) = output else { return (quote!(()), false) };
    if let Type::Path(path) = &**returned
        && let Some(last) = path.path.segments.last()
        && last.ident == "Result"
        && let syn::PathArguments::AngleBracketed(arguments) = &last.arguments
        && let Some(first) = arguments.args.first()
    {
        return (quote!(#first), true);
    }
    (quote!(#returned), false)
}

/// Generates the match arm that decodes the arguments, runs the method and encodes its result for its caller.
fn arm(this: &Type, method: &Method) -> proc_macro2::TokenStream {
    let ident = &method.signature.ident;
    let name = name_of(ident);
    let (names, types): (Vec<_>, Vec<_>) = method.parameters.iter().cloned().unzip();
    let texts = names.iter().map(name_of);
    // By position, because a parameter's name could shadow a variable of the generated code.
    let positions = (0..names.len()).map(syn::Index::from);
    let (before, check) = if result(&method.signature.output).1 {
        (quote!(), quote!(let ended = ended.map_err(::quark_actors::IntoMethodError::into_method_error)?;))
    } else {
        // The type may be a `Result` under another name. A caller gets its `Err` as a value.
        let for_caller = (!method.is_interleaved).then(|| quote!(access.__returned(&ended);));
        let check = quote! {
            if has_no_caller {
                #[allow(unused_imports)]
                use ::quark_actors::__returned::{WithRefusal as _, WithoutRefusal as _};
                (&::quark_actors::__returned::Returned(&ended)).check()?;
            }
            #for_caller
        };
        (quote!(let has_no_caller = access.__has_no_caller();), check)
    };
    let (job_result, keep) = match method.is_job {
        true => (
            quote!(let job_result = access.__job_result();),
            quote!(job_result.inspect(|result| result.keep(|| ::quark_actors::encode(#name, &ended)));),
        ),
        false => Default::default(),
    };
    quote! {
        #name => {
            let _arguments: (#(#types,)*) = ::quark_actors::arguments(#name, &[#(#texts),*], payload)?;
            let drops_result = access.__drops_result();
            #before
            #job_result
            let ended = <#this>::#ident(self, access, #(_arguments.#positions),*).await;
            #check
            #keep
            if drops_result {
                return ::std::result::Result::Ok(::std::default::Default::default());
            }
            ::std::result::Result::Ok(::quark_actors::encode(#name, &ended)?)
        }
    }
}

/// Generates the typed reference's stub for a method.
fn call(method: &Method) -> proc_macro2::TokenStream {
    let (ident, documentation) = (&method.signature.ident, &method.documentation);
    let name = name_of(ident);
    let (names, types): (Vec<_>, Vec<_>) = method.parameters.iter().cloned().unzip();
    let texts = names.iter().map(name_of);
    let (returned, _) = result(&method.signature.output);
    // With a key, it waits for the same job through crashes and deploys.
    let reference = if method.is_job { quote!(self.0.__with_any_key()) } else { quote!(self.0) };
    quote! {
        #(#documentation)*
        pub async fn #ident(&self, #(#names: #types),*) -> ::quark_actors::Result<#returned> {
            #reference.__call_with_names(#name, &[#(#texts),*], (#(#names,)*)).await
        }
    }
}

#[cfg(test)]
mod tests {
    use syn::parse_quote;

    fn expanded(block: syn::ItemImpl) -> String {
        super::expand(None, None, None, &[], block)
            .map_or_else(|error| error.to_string(), |code| code.to_string())
    }

    #[test]
    fn the_usual_mistakes_are_named() {
        let forgotten = parse_quote!(impl Cart { async fn total(&self, basket: Beside<()>) {} });
        assert!(expanded(forgotten).contains("needs the attribute `#[interleaved]`"));
        let with_turn =
            parse_quote!(impl Cart { #[interleaved] async fn add(&self, basket: &mut Turn<()>) {} });
        assert!(expanded(with_turn).contains("takes `Beside<State>`"));
        let no_state = parse_quote!(impl Cart { async fn add(&self, basket: &mut Turn<Basket>) {} });
        assert!(expanded(no_state).contains("assert_no_state :: < Basket >"));
    }
}
