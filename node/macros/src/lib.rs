//! An attribute that shortens the server's compilation.
//!
//! This crate is internal to `fairpostd`, and not a stable API.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::{Error, FnArg, ImplItem, ItemImpl, ReturnType, parse_macro_input, parse_quote};

/// Replaces `#[tonic::async_trait]` on the implementation of a gRPC service.
///
/// That attribute gives each method lifetime bounds, under which rustc caches no proof that a type is `Send`. So it
/// walks all of the server's types again for each method. This one boxes each future in a method without such bounds.
#[proc_macro_attribute]
pub fn grpc_service(_: TokenStream, item: TokenStream) -> TokenStream {
    expand(parse_macro_input!(item)).unwrap_or_else(|error| error.into_compile_error().into())
}

fn expand(mut service: ItemImpl) -> syn::Result<TokenStream> {
    let (mut signatures, mut bodies) = (Vec::new(), Vec::new());
    for item in &mut service.items {
        let ImplItem::Fn(method) = item else { continue };
        let (Some(FnArg::Typed(request)), ReturnType::Type(_, output)) =
            (method.sig.inputs.last(), &method.sig.output)
        else {
            return Err(Error::new_spanned(&method.sig, "expected a request and a result"));
        };
        let (name, pattern, input) = (&method.sig.ident, &request.pat, &request.ty);
        let (attributes, statements, boxed) =
            (&method.attrs, &method.block.stmts, format_ident!("boxed_{name}"));
        let future = quote!(::futures::future::BoxFuture<'future, #output>);
        signatures
            .push(quote!(#(#attributes)* fn #boxed<'future>(&'future self, __request: #input) -> #future));
        bodies.push(quote!(Box::pin(async move { let #pattern = __request; #(#statements)* })));
        *method = parse_quote! {
            fn #name<'own: 'future, 'future>(&'own self, request: #input) -> #future where Self: 'future {
                self.#boxed(request)
            }
        };
    }
    let service_trait = service.trait_.as_ref().map(|(path, _)| path);
    let self_type = &service.self_ty;
    Ok(TokenStream::from(quote! {
        const _: () = {
            trait Boxed: #service_trait { #(#signatures;)* }
            impl Boxed for #self_type { #(#signatures { #bodies })* }
            #service
        };
    }))
}
